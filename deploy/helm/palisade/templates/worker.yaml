{{- $worker := list . "worker" }}
{{- $disk := dict "requests" (dict "ephemeral-storage" (printf "%dGi" (int .Values.worker.cacheGiB))) }}
{{- $ownPriority := and .Values.worker.separateHosts (not .Values.worker.priorityClassName) }}
{{- $labels := merge (dict "palisade/separate-hosts" (toString .Values.worker.separateHosts)) .Values.worker.podLabels }}
{{- $profile := .Values.seccomp.existingProfile | default (print "palisade/" (include "palisade.seccompFile" .)) }}
{{- $profiles := dict "appArmorProfile" .Values.worker.appArmorProfile "seccompProfile" (dict "type" "Localhost" "localhostProfile" $profile) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "palisade.metadata" $worker | nindent 2 }}
  annotations: {{ toJson .Values.worker.annotations }}
spec:
  {{- with .Values.worker }}
  {{- if and .replicas (eq .autoscaling.mode "none") }}
  replicas: {{ .replicas }}
  {{- end }}
  strategy: {{ eq .strategy.type "Recreate" | ternary (pick .strategy "type") .strategy | toJson }}
  minReadySeconds: {{ .minReadySeconds }}
  progressDeadlineSeconds: {{ int .progressDeadlineSeconds }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "palisade.selector" $worker | nindent 6 }}
  template:
    metadata:
      labels: {{ include "palisade.labels" (append $worker $labels) }}
      annotations: {{ mergeOverwrite (dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "true") .Values.worker.podAnnotations | toJson }}
    spec:
      {{- include "palisade.workload" (append $worker (include "palisade.apart" .)) | nindent 6 }}
      {{- if $ownPriority }}
      priorityClassName: {{ include "palisade.priorityClass" . }}
      {{- end }}
      containers:
        - name: worker
          {{- include "palisade.image" (list . "palisade") | nindent 10 }}
          args:
            - node
            - worker
            # The credentials name the load balancer if the node is outside the cluster.
            - --broker={{ .Release.Name }}-broker:4222
            - --credentials=/credentials/worker.pem
            - --cache=/cache/palisade
            - --cache-size={{ .Values.worker.cacheGiB }}GiB
            - --metrics=0.0.0.0:9616
            {{- range .Values.worker.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env: {{ toJson .Values.worker.extraEnv }}
          envFrom: {{ toJson .Values.worker.extraEnvFrom }}
          ports:
            - { name: metrics, containerPort: 9616 }
          {{- include "palisade.probes" (list .Values.worker "metrics" "/livez" "/readyz") | indent 10 }}
          resources: {{ mergeOverwrite (empty .Values.worker.cacheVolume | ternary $disk dict) .Values.worker.resources | toJson }}
          securityContext:
            {{- include "palisade.unprivileged" (mergeOverwrite $profiles .Values.worker.containerSecurityContext) | nindent 12 }}
          volumeMounts:
            - { name: cache, mountPath: /cache }
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- include "palisade.items" .Values.worker.extraVolumeMounts | nindent 12 }}
        {{- include "palisade.items" .Values.worker.extraContainers | nindent 8 }}
      volumes:
        - name: cache
          {{- .Values.worker.cacheVolume | default (dict "emptyDir" dict) | toYaml | nindent 10 }}
        {{- include "palisade.volumes" $worker | nindent 8 }}
{{- $budget := .Values.worker.podDisruptionBudget }}
{{- if $budget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "palisade.metadata" $worker | nindent 2 }}
spec:
  {{- if kindIs "invalid" $budget.minAvailable }}
  maxUnavailable: {{ $budget.maxUnavailable }}
  {{- else }}
  minAvailable: {{ $budget.minAvailable }}
  {{- end }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "palisade.selector" $worker | nindent 6 }}
{{- end }}
{{- if $ownPriority }}
---
# Workers could otherwise take every host while the node restarts, and leave none on which it may run.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "palisade.priorityClass" . }}
  labels: {{ include "palisade.labels" $worker }}
description: Lets a Palisade node or broker evict workers from a host.
value: -1
{{- end }}
