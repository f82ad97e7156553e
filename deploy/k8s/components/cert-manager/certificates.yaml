# The authority signs itself: Vivat trusts this one certificate and no chain above it.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: vivat-self-signed
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: vivat-authority
spec:
  secretName: vivat-authority
  isCA: true
  commonName: vivat authority
  # Twenty years. Every member knows this certificate, so a renewed one would be another cluster's.
  duration: 175200h
  usages: [digital signature, cert sign]
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
    rotationPolicy: Never
  issuerRef:
    kind: Issuer
    name: vivat-self-signed
---
# Issues identities to people and programs in this namespace: a certificate needs the URI of its role
# and name, and the same kind of key.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: vivat
spec:
  ca:
    secretName: vivat-authority
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: vivat-admin
spec:
  secretName: vivat-admin
  uris: [spiffe://vivat/client/admin/operator]
  duration: 2160h
  # Earlier than processes would ask a master for a new certificate, which they could not store.
  renewBefore: 1080h
  usages: [digital signature, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
  issuerRef:
    kind: Issuer
    name: vivat
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: vivat-prometheus
spec:
  secretName: vivat-prometheus
  uris: [spiffe://vivat/client/read/prometheus]
  duration: 2160h
  renewBefore: 1080h
  usages: [digital signature, client auth]
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
  issuerRef:
    kind: Issuer
    name: vivat
