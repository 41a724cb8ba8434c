# docs/operations/kubernetes.md explains how to install and operate this chart.

images:
  # Required, as NAME:TAG or NAME@DIGEST: Palisade's image, which has no shell. The workers run it.
  palisade: ""
  # Required: what deploy/docker/tools-image.sh builds from that image. All other pods run it.
  tools: ""
  pullPolicy: IfNotPresent
  # Such as [{name: my-registry}].
  pullSecrets: []

node:
  # Set it to false if the node runs outside the cluster.
  enabled: true
  # Starts the pod without the node, for commands that need a stopped node, such as `palisade init`.
  maintenance: false
  # The Secret with the pool's folder `node`; RELEASE-node by default.
  secret: ""
  # The Secret whose entry `keystore-password` decrypts the node's keys; RELEASE-password by default.
  passwordSecret: ""
  # Settings that override node.toml, by section, such as {net: {uplink: 500MiB}}.
  config: {}
  storage:
    size: 200Gi
    # The cluster's default class if empty. Its driver must support ReadWriteOncePod.
    className: ""
  # The Service for peers, on TCP and UDP port 8640.
  service:
    type: ClusterIP
    annotations: {}
  api:
    # Serves the API inside the cluster without TLS, at http://RELEASE-api.NAMESPACE.svc:8645.
    enabled: false
  # There is no CPU limit, because a throttled node votes late.
  resources:
    requests: { cpu: 2, memory: 4Gi }
    limits: { memory: 4Gi }
  nodeSelector: {}
  tolerations: []

broker:
  # The Secret with the pool's folder `broker`; RELEASE-broker by default.
  secret: ""
  service:
    type: ClusterIP
    annotations: {}
  # Kubernetes gives no swap to a container whose memory request equals its limit.
  resources:
    requests: { cpu: 250m, memory: 1Gi }
    limits: { memory: 1Gi }
  nodeSelector: {}
  tolerations: []

# The number of workers is not a value: use `kubectl scale`, or autoscaling.
worker:
  # The Secret with a folder `workers/NAME` of the pool; RELEASE-worker by default.
  secret: ""
  # Keeps workers off every host that runs a Palisade node or broker. It needs at least two hosts.
  separateHosts: true
  # A worker derives its slots, and the largest model that it runs, from these limits.
  resources:
    limits: { cpu: 2, memory: 8Gi }
  # Disk space for models, which each pod reserves on its host. The most used models are kept.
  cacheGiB: 32
  # Further options of `palisade worker`, such as [--slots=4].
  extraArgs: []
  # Time to finish the running jobs. Those that take longer start again on another worker.
  terminationGracePeriodSeconds: 900
  # The default profile of container runtimes forbids the mounts that isolate a job.
  appArmorProfile:
    type: Unconfined
  autoscaling:
    # `none`; `cpu`, which needs the metrics server; or `keda`, which needs KEDA and Prometheus.
    mode: none
    minReplicas: 2
    maxReplicas: 16
    # For `cpu`: the target, in percent of the CPU request.
    cpuPercent: 50
    # For `keda`: the target for waiting tickets plus running seats, for each worker.
    seatsPerWorker: 1
    # For `keda`: the Prometheus that scrapes the node.
    prometheusUrl: ""
    # For `keda`: the labels of the node's metrics; by default those that the PodMonitor gives them.
    nodeLabels: ""
  nodeSelector: {}
  tolerations: []

seccomp:
  # The path of a profile that you have installed, relative to the kubelet's folder `seccomp`.
  # If it is empty, a DaemonSet installs the image's profile on the workers' hosts.
  existingProfile: ""
  kubeletDir: /var/lib/kubelet

# The lists hold NetworkPolicyPeer objects. An empty list allows nobody.
networkPolicy:
  enabled: true
  # Who may scrape the node and the workers.
  metricsFrom:
    - namespaceSelector:
        matchLabels: { kubernetes.io/metadata.name: monitoring }
  # Who may use the node's API.
  apiFrom: []
  # Who may connect to the broker, apart from this release's node and workers.
  brokerFrom: []
  # Where workers resolve the broker's name. With NodeLocal DNSCache, add its address as an ipBlock.
  dnsTo:
    - namespaceSelector:
        matchLabels: { kubernetes.io/metadata.name: kube-system }

# Scraping by the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}
