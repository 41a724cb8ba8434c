{{- $worker := list . "worker" }}
{{- $disk := dict "requests" (dict "ephemeral-storage" (printf "%dGi" (int .Values.worker.cacheGiB))) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "palisade.metadata" $worker | nindent 2 }}
spec:
  # `replicas` is left out, so that an upgrade keeps what `kubectl scale` or an autoscaler has set.
  selector:
    matchLabels:
      {{- include "palisade.selector" $worker | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "palisade.selector" $worker | nindent 8 }}
        palisade/separate-hosts: {{ quote .Values.worker.separateHosts }}
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
    spec:
      {{- include "palisade.pod" $worker | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.worker.terminationGracePeriodSeconds }}
      {{- if .Values.worker.separateHosts }}
      priorityClassName: {{ include "palisade.priorityClass" . }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              namespaceSelector: {}
              labelSelector:
                matchLabels: { app.kubernetes.io/name: palisade }
                matchExpressions:
                  - { key: app.kubernetes.io/component, operator: In, values: [node, broker] }
      {{- end }}
      containers:
        - name: worker
          {{- include "palisade.image" (list . "palisade") | nindent 10 }}
          args:
            - worker
            - --broker={{ .Release.Name }}-broker:4222
            - --credentials=/credentials
            - --cache=/cache/palisade
            - --cache-size={{ .Values.worker.cacheGiB }}GiB
            - --metrics=0.0.0.0:9616
            {{- range .Values.worker.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: metrics, containerPort: 9616 }
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ mergeOverwrite $disk .Values.worker.resources | toJson }}
          securityContext:
            {{- include "palisade.unprivileged" . | nindent 12 }}
            appArmorProfile: {{ toJson .Values.worker.appArmorProfile }}
            seccompProfile:
              type: Localhost
              localhostProfile: {{ .Values.seccomp.existingProfile | default (print "palisade/" (include "palisade.seccompFile" .)) }}
          volumeMounts:
            - { name: cache, mountPath: /cache }
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: cache
          emptyDir: {}
        {{- include "palisade.volumes" $worker | nindent 8 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "palisade.metadata" $worker | nindent 2 }}
spec:
  maxUnavailable: 25%
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "palisade.selector" $worker | nindent 6 }}
{{- if .Values.worker.separateHosts }}
---
# Workers could otherwise take every host while the node restarts, and leave none on which it may run.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "palisade.priorityClass" . }}
description: Lets a Palisade node or broker evict workers from a host.
value: -1
{{- end }}
