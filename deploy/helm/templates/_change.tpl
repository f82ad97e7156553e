{{- /* Changes an object of deploy/k8s as the values say. Prints nothing. */}}
{{- define "vivat.change" }}
  {{- $object := .object }}
  {{- $values := .values }}
  {{- $name := $object.metadata.name }}
  {{- $spec := default dict $object.spec }}
  {{- $claims := default list $spec.volumeClaimTemplates }}

  {{- with $values.labels }}
    {{- $_ := set $object.metadata "labels" (merge dict (default dict $object.metadata.labels) .) }}
  {{- end }}
  {{- if and (eq $object.kind "Service") (eq $name "vivat-relay") }}
    {{- $_ := set $spec "type" $values.relay.serviceType }}
  {{- end }}

  {{- if eq $object.kind "StatefulSet" }}
    {{- $template := $spec.template }}
    {{- $container := first $template.spec.containers }}
    {{- $storage := $values.masters.storage }}
    {{- if eq $name "vivat-master" }}
      {{- $_ := set $container.resources.limits "memory" $values.masters.memory }}
      {{- $settings := dict "LEVEL_MAX" $values.masters.levelMax "CLIENT_PRIORITY_MAX" $values.masters.clientPriorityMax }}
      {{- range $key, $value := $settings }}
        {{- if not (kindIs "invalid" $value) }}
          {{- $variable := dict "name" (print "VIVAT_MASTER_" $key) "value" (toString $value) }}
          {{- $_ := set $container "env" (append $container.env $variable) }}
        {{- end }}
      {{- end }}
    {{- else }}
      {{- $workers := $values.workers }}
      {{- $storage = $workers.storage }}
      {{- $_ := set $spec "replicas" (int $workers.replicas) }}
      {{- /* Whoever has scaled the set owns its size, and Helm 4 refuses to apply another. */}}
      {{- $live := lookup "apps/v1" "StatefulSet" .namespace $name }}
      {{- $asked := dict "vivat/replicas" (toString $spec.replicas) }}
      {{- if eq (dig "metadata" "annotations" "vivat/replicas" "" $live) (toString $spec.replicas) }}
        {{- $_ := set $spec "replicas" $live.spec.replicas }}
      {{- end }}
      {{- $_ := set $object.metadata "annotations" $asked }}
      {{- /* The same sum as in base/worker.toml. */}}
      {{- $commands := mul 2 $workers.slots $workers.commandMemoryMiB }}
      {{- $memory := printf "%dMi" (add $workers.memoryMiB 256 $commands) }}
      {{- $resources := dict "cpu" (toString $workers.slots) "memory" $memory }}
      {{- $_ := set $container "resources" (dict "requests" $resources "limits" $resources) }}
      {{- if has "autoscaling" $values.components }}
        {{- /* The patch of components/autoscaling. */}}
        {{- $_ := set $template.spec "terminationGracePeriodSeconds" 615 }}
        {{- range $container.env }}
          {{- if eq .name "VIVAT_WORKER_LEAVE_WITHIN" }}
            {{- $_ := set . "value" "600s" }}
          {{- end }}
        {{- end }}
      {{- end }}
      {{- $credentials := toString (dig "ownCredentials" "share" $workers) }}
      {{- if eq $credentials "keep" }}
        {{- $variable := dict "name" "VIVAT_WORKER_OWN_CREDENTIALS" "value" $credentials }}
        {{- $_ := set $container "env" (append $container.env $variable) }}
      {{- else if ne $credentials "share" }}
        {{- fail (printf "workers.ownCredentials is %q: write share or keep" $credentials) }}
      {{- end }}
    {{- end }}
    {{- $_ := set (first $claims).spec.resources.requests "storage" $storage }}
    {{- /* Other settings restart the pods, one by one. */}}
    {{- $sum := get .settings $name | sha256sum }}
    {{- $_ := set $template.metadata "annotations" (dict "vivat/settings" $sum) }}
  {{- end }}

  {{- if eq $object.kind "HorizontalPodAutoscaler" }}
    {{- $_ := set (first $spec.metrics).external.target "averageValue" (toString $values.workers.slots) }}
    {{- /* With --reuse-values, an older release has no such values. */}}
    {{- range $key, $count := pick (default dict $values.autoscaling) "minReplicas" "maxReplicas" }}
      {{- $_ := set $spec $key (int $count) }}
    {{- end }}
  {{- end }}

  {{- if eq $object.kind "Ingress" }}
    {{- $host := $values.ingress.host }}
    {{- $_ := set (first $spec.rules) "host" $host }}
    {{- $_ := set (first $spec.tls) "hosts" (list $host) }}
    {{- with $values.ingress.className }}
      {{- $_ := set $spec "ingressClassName" . }}
    {{- end }}
    {{- $issuer := dict "cert-manager.io/cluster-issuer" $values.ingress.issuer }}
    {{- $_ := set $object.metadata "annotations" (merge $issuer $object.metadata.annotations) }}
  {{- end }}
  {{- if and (eq $object.kind "Deployment") (eq $name "vivat-ui") (has "ingress" $values.components) }}
    {{- /* The page answers only to names that it knows. */}}
    {{- $container := first $spec.template.spec.containers }}
    {{- $host := dict "name" "VIVAT_UI_HOST" "value" $values.ingress.host }}
    {{- $_ := set $container "env" (append $container.env $host) }}
  {{- end }}

  {{- /* cert-manager writes the secrets that the pods read. */}}
  {{- range list $spec (default dict $spec.ca) }}
    {{- $part := trimPrefix "vivat-" (default "" .secretName) }}
    {{- if hasKey $values.secrets $part }}
      {{- $_ := set . "secretName" (get $values.secrets $part) }}
    {{- end }}
  {{- end }}

  {{- if eq $object.kind "PersistentVolumeClaim" }}
    {{- $claims = list $object }}
    {{- /* Backups outlive the release. */}}
    {{- $_ := set $object.metadata "annotations" (dict "helm.sh/resource-policy" "keep") }}
  {{- end }}
  {{- if $values.storageClass }}
    {{- range $claims }}
      {{- $_ := set .spec "storageClassName" $values.storageClass }}
    {{- end }}
  {{- end }}

  {{- /* YAML reads a tag of digits as a float, and 1.10 as 1.1. */}}
  {{- $tag := $values.images.tag }}
  {{- if kindIs "float64" $tag }}
    {{- if ne $tag (floor $tag) }}
      {{- fail "images.tag was read as a number: put it in quotes" }}
    {{- end }}
    {{- $tag = toString (int64 $tag) }}
  {{- end }}
  {{- $template := default $spec.template (dig "jobTemplate" "spec" "template" dict $spec) }}
  {{- with $template }}
    {{- range concat (default list .spec.initContainers) .spec.containers }}
      {{- if hasPrefix "vivat-" .image }}
        {{- $image := print $values.images.prefix (ternary $values.workers.image .image (eq .image "vivat-worker")) }}
        {{- $_ := set . "image" (list $image $tag | compact | join ":") }}
      {{- end }}
    {{- end }}
    {{- range .spec.volumes }}
      {{- if .secret }}
        {{- $part := trimPrefix "vivat-" .secret.secretName }}
        {{- $_ := set .secret "secretName" (get $values.secrets $part | required $part) }}
      {{- end }}
    {{- end }}
  {{- end }}

  {{- if and (eq $object.kind "StatefulSet") (eq $name "vivat-worker") (has "secrets" $values.components) }}
    {{- /* The patch of components/secrets. With --reuse-values, an older release has no secrets.jobs. */}}
    {{- $pod := $spec.template.spec }}
    {{- $container := first $pod.containers }}
    {{- $variable := dict "name" "VIVAT_WORKER_SECRETS" "value" "/secrets" }}
    {{- $mount := dict "name" "secrets" "mountPath" "/secrets" "readOnly" true }}
    {{- $secret := dict "secretName" (default "vivat-secrets" $values.secrets.jobs) "defaultMode" 0440 "optional" true }}
    {{- $_ := set $container "env" (append $container.env $variable) }}
    {{- $_ := set $container "volumeMounts" (append $container.volumeMounts $mount) }}
    {{- $_ := set $pod "volumes" (append $pod.volumes (dict "name" "secrets" "secret" $secret)) }}
  {{- end }}
{{- end }}
