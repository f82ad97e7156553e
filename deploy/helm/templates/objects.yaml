{{- /*
The objects of deploy/k8s/base and of the chosen components, changed as values.yaml says. The folders
`base` and `components` of this chart are links, so kustomize and Helm read the same files.
*/}}
{{- $workers := .Values.workers }}

{{- /* The settings of workers, with the values in place of the lines that they replace. */}}
{{- $lines := dict
  "slots" (int $workers.slots)
  "memory" (printf "\"%dMiB\"" (int $workers.memoryMiB))
  "command-memory" (printf "\"%dMiB\"" (int $workers.commandMemoryMiB))
}}
{{- $toml := .Files.Get "base/worker.toml" }}
{{- range $key, $value := $lines }}
  {{- $line := printf "%s = %v" $key $value }}
  {{- $toml = regexReplaceAll (printf "(?m)^%s = .*$" $key) $toml $line }}
{{- end }}
{{- $settings := dict "vivat-master" (.Files.Get "base/master.toml") "vivat-worker" $toml }}
{{- range $name, $text := $settings }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
data:
  {{ trimPrefix "vivat-" $name }}.toml: {{ toJson $text }}
{{- end }}

{{- $folders := list "base" }}
{{- range .Values.components }}
  {{- $folders = append $folders (printf "components/%s" .) }}
{{- end }}
{{- range $folder := $folders }}
  {{- $files := $.Files.Glob (printf "%s/*.yaml" $folder) }}
  {{- if not $files }}
    {{- fail (printf "the chart has no %s" $folder) }}
  {{- end }}
  {{- range $path, $_ := $files }}
    {{- if ne (base $path) "kustomization.yaml" }}
      {{- range regexSplit "(?m)^---$" ($.Files.Get $path) -1 }}
        {{- $object := fromYaml . }}
        {{- include "vivat.change" (dict "object" $object "settings" $settings "values" $.Values "namespace" $.Release.Namespace) }}
---
{{ toYaml $object }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
