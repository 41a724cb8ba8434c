{{/* A template that takes a list expects the root context and a name, usually that of a component. */}}

{{- define "palisade.selector" -}}
app.kubernetes.io/name: palisade
app.kubernetes.io/instance: {{ (first .).Release.Name }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "palisade.metadata" -}}
name: {{ (first .).Release.Name }}-{{ last . }}
namespace: {{ (first .).Release.Namespace }}
labels:
  {{- include "palisade.selector" . | nindent 2 }}
{{- end }}

{{/* What the specs of all pods have in common. */}}
{{- define "palisade.pod" -}}
{{- $values := get (first .).Values (last .) -}}
automountServiceAccountToken: false
# The variables for Services would begin with PALISADE_, as settings do.
enableServiceLinks: false
# The pause container becomes process 1, and reaps what a killed sandbox leaves.
shareProcessNamespace: true
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
imagePullSecrets: {{ toJson (first .).Values.images.pullSecrets }}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") $values.nodeSelector (dict "kubernetes.io/arch" "amd64") | toJson }}
tolerations: {{ toJson $values.tolerations }}
{{- end }}

{{/* The last item of the list is a key of `images`. */}}
{{- define "palisade.image" -}}
{{- $images := (first .).Values.images -}}
{{- $missing := printf "set images.%s; docs/operations/kubernetes.md says how to build it" (last .) -}}
image: {{ get $images (last .) | required $missing | quote }}
imagePullPolicy: {{ $images.pullPolicy }}
{{- end }}

{{/* The volumes `credentials` and `tmp`. */}}
{{- define "palisade.volumes" -}}
- name: credentials
  secret:
    secretName: {{ (get (first .).Values (last .)).secret | default (printf "%s-%s" (first .).Release.Name (last .)) }}
    defaultMode: 0440
- name: tmp
  emptyDir: { medium: Memory, sizeLimit: 64Mi }
{{- end }}

{{- define "palisade.unprivileged" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end }}

{{/* Takes the values of a Service. */}}
{{- define "palisade.serviceType" -}}
type: {{ .type }}
{{- if ne .type "ClusterIP" }}
# Network policies, rate limits and bans need the real source address.
externalTrafficPolicy: Local
{{- end }}
{{- end }}

{{/* Each image has its own file, so that a new worker never starts with the profile of an old release. */}}
{{- define "palisade.seccompFile" -}}
{{ .Values.images.tools | sha256sum | trunc 16 }}.json
{{- end }}

{{- define "palisade.priorityClass" -}}
{{ .Release.Name }}-worker.{{ .Release.Namespace }}
{{- end }}

{{/* The command that runs a script of `files`. Kubernetes expands $(NAME) in it, and turns $$ into $. */}}
{{- define "palisade.script" -}}
{{- $script := (first .).Files.Get (print "files/" (last .)) | replace "$" "$$" -}}
{{ list "sh" "-c" $script (last .) | toYaml }}
{{- end }}

{{/* Avoids the hosts of workers, and prefers that of another component. */}}
{{- define "palisade.near" -}}
# With only the workers' rule, the scheduler retries this pod five minutes after it has evicted them.
podAntiAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      namespaceSelector: {}
      labelSelector:
        matchLabels: { palisade/separate-hosts: "true" }
podAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "palisade.selector" . | nindent 12 }}
{{- end }}
