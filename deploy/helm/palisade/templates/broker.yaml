{{- $broker := list . "broker" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "palisade.metadata" $broker | nindent 2 }}
spec:
  # Two brokers would split the pool. One that restarts loses nothing: the node publishes its tickets again.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- include "palisade.selector" $broker | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "palisade.selector" $broker | nindent 8 }}
    spec:
      {{- include "palisade.pod" $broker | nindent 6 }}
      # Workers stay off the hosts of node and broker, so these two should not take one each.
      affinity:
        {{- include "palisade.near" (list . "node") | nindent 8 }}
      containers:
        - name: broker
          {{- include "palisade.image" (list . "tools") | nindent 10 }}
          command:
            {{- include "palisade.script" (list . "broker.sh") | nindent 12 }}
          workingDir: /credentials
          ports:
            - { name: nats, containerPort: 4222 }
            - { name: health, containerPort: 8222 }
          livenessProbe:
            httpGet: { path: /healthz, port: health }
            timeoutSeconds: 5
            failureThreshold: 6
          startupProbe:
            httpGet: { path: /healthz, port: health }
            periodSeconds: 1
            failureThreshold: 120
          resources: {{ toJson .Values.broker.resources }}
          securityContext:
            {{- include "palisade.unprivileged" . | nindent 12 }}
          volumeMounts:
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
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
