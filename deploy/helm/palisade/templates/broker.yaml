{{- $broker := list . "broker" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "palisade.metadata" $broker | nindent 2 }}
  annotations: {{ toJson .Values.broker.annotations }}
spec:
  # Two brokers would split the pool. One that restarts loses nothing: the node publishes its tickets again.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- include "palisade.selector" $broker | nindent 6 }}
  template:
    metadata:
      labels: {{ include "palisade.labels" (append $broker .Values.broker.podLabels) }}
      annotations: {{ toJson .Values.broker.podAnnotations }}
    spec:
      {{- /* Workers stay off the hosts of node and broker, so these two should not take one each. */}}
      {{- include "palisade.workload" (append $broker (include "palisade.near" (list . "node"))) | nindent 6 }}
      containers:
        - name: broker
          {{- include "palisade.image" (list . "tools") | nindent 10 }}
          command:
            {{- include "palisade.script" (list . "broker.sh") | nindent 12 }}
          workingDir: /credentials
          env: {{ toJson .Values.broker.extraEnv }}
          envFrom: {{ toJson .Values.broker.extraEnvFrom }}
          ports:
            - { name: nats, containerPort: 4222 }
            - { name: health, containerPort: 8222 }
          {{- include "palisade.probes" (list .Values.broker "health" "/healthz" "/healthz") | indent 10 }}
          resources: {{ toJson .Values.broker.resources }}
          securityContext:
            {{- include "palisade.unprivileged" .Values.broker.containerSecurityContext | nindent 12 }}
          volumeMounts:
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- include "palisade.items" .Values.broker.extraVolumeMounts | nindent 12 }}
        {{- include "palisade.items" .Values.broker.extraContainers | nindent 8 }}
      volumes:
        {{- include "palisade.volumes" $broker | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "palisade.metadata" $broker | nindent 2 }}
  annotations: {{ toJson .Values.broker.service.annotations }}
spec:
  {{- include "palisade.serviceType" .Values.broker.service | nindent 2 }}
  selector:
    {{- include "palisade.selector" $broker | nindent 4 }}
  ports:
    - { name: nats, port: 4222 }
