#!/usr/bin/env bash
# Kills the leader's pod in the middle of a job, and shows what happened.
#
#   deploy/k8s/chaos.sh [NAMESPACE]          default: vivat
#
# It submits a word count over generated text, deletes the leader's pod without a grace period,
# waits for the job, and prints its attempts: none failed, none done again.

set -euo pipefail

readonly NAMESPACE="${1:-vivat}"
readonly JOB=chaos
readonly PATIENCE=300s

say() { printf '\n== %s\n' "$*"; }
in_cluster() { kubectl --namespace "$NAMESPACE" "$@"; }
# Any master can answer, but not the one that was killed, so this tries them all. Each has the
# authority, and issues an identity that is valid for an hour.
ask() {
    local seat identity=/var/lib/vivat/chaos.pem
    for seat in 0 1 2; do
        if in_cluster exec "vivat-master-$seat" -- /vivat cluster identity issue \
            client/admin/chaos --authority /authority/authority.pem --life 1h "$identity" \
            >/dev/null 2>&1 &&
            in_cluster exec "vivat-master-$seat" -- /vivat "$@" \
                --cluster vivat:7070 --identity "$identity" 2>/dev/null; then
            return
        fi
    done
    return 1
}
number() { sed -n "s/^ *\"$1\": \([0-9]*\),*\$/\1/p" | head -n 1; }
leader() { ask cluster status -o json | number leader_id; }

# Repeats a command until it succeeds.
await() {
    local deadline=$((SECONDS + ${PATIENCE%s}))
    until "$@"; do
        ((SECONDS < deadline)) || { echo "not within $PATIENCE: $*" >&2 && exit 1; }
        sleep 0.2
    done
}
a_job_runs() { [[ "$(ask cluster status -o json | number running)" -gt 0 ]]; }
another_leads() { after="$(leader)" && [[ -n "$after" && "$after" != "$before" ]]; }

# The web UI has the image and the secret, under the names that this installation gave them.
of_ui() { in_cluster get deployment vivat-ui --output "jsonpath={.spec.template.spec.$1}"; }

work() {
    sed -e "s|ADMIN|$(of_ui 'volumes[?(@.name=="admin")].secret.secretName')|" \
        -e "s|vivat-cli\$|$(of_ui 'containers[0].image')|" <<'YAML'
apiVersion: batch/v1
kind: Job
metadata:
  name: chaos
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {vivat-client: "true"}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: words
          image: vivat-cli
          imagePullPolicy: IfNotPresent
          args: [gen, words, --size, 256MiB, --seed, "1", /work/words.txt]
          securityContext: &closed
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts: &work [{name: work, mountPath: /work}]
      containers:
        - name: count
          image: vivat-cli
          imagePullPolicy: IfNotPresent
          args: [submit, word-count, /work/words.txt, --output, "vivat://chaos", --overwrite,
                 --split-size, 1MiB, --wait, --cluster, "vivat:7070", --identity, /admin/admin.pem,
                 -o, json]
          securityContext: *closed
          volumeMounts:
            - {name: work, mountPath: /work}
            - {name: admin, mountPath: /admin, readOnly: true}
      volumes:
        - {name: work, emptyDir: {}}
        - {name: admin, secret: {secretName: ADMIN, defaultMode: 0440}}
YAML
}

say 'a job begins'
in_cluster delete job "$JOB" --ignore-not-found
work | in_cluster apply --filename -
await a_job_runs

before="$(leader)"
say "seat $before leads, and is killed"
in_cluster delete pod "vivat-master-$before" --grace-period=0 --force
started=$SECONDS
await another_leads
say "seat $after leads: seen after $((SECONDS - started)) s, most of which the questions took"

in_cluster wait --for=condition=complete "job/$JOB" --timeout="$PATIENCE"
say 'the job, as it ended'
ask job show "$(in_cluster logs "job/$JOB" --container count | sed -n 's/^ *"job_id": "\(.*\)",*$/\1/p')"
say 'the cluster'
in_cluster rollout status statefulset/vivat-master --timeout="$PATIENCE"
ask cluster status
