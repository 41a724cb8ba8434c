# docs/operations/kubernetes.md explains how to install and operate this chart.

# Labels for all objects and pods.
commonLabels: {}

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
  # Starts the pod without the node, for commands that need a stopped node, such as `palisade node restore --from-peers`.
  maintenance: false
  # How the pod creates a home directory with new keys, if its volume has none.
  init:
    # A line from `palisade member invite`, or anything else that `palisade init --chain` takes.
    chain: ""
    # The name of the validator; that of the release by default.
    moniker: ""
    # Further options of `palisade init`, such as [--genesis-hash=HEX].
    extraArgs: []
  # With an operator, a second container logs the unsigned registration, and sends the signed one.
  registration:
    # The address of the operator's key. The key itself stays outside the cluster.
    operator: ""
    selfBond: 10000PAL
    # The Secret whose entry `join.signed` is the signed registration; RELEASE-registration by default.
    secret: ""
  # The Secret with the pool's file `node.pem`; RELEASE-node by default.
  secret: ""
  # The Secret whose entry `keystore-password` decrypts the node's keys; RELEASE-password by default.
  passwordSecret: ""
  # Settings that override node.toml, by section, such as {net: {uplink: 500MiB}}.
  config: {}
  storage:
    size: 200Gi
    # The cluster's default class if empty. Its driver must support ReadWriteOncePod.
    className: ""
    annotations: {}
    # A claim of your own instead. It must have the access mode ReadWriteOncePod.
    existingClaim: ""
  # The Service for peers, on TCP and UDP port 8640.
  service:
    type: ClusterIP
    annotations: {}
    loadBalancerClass: ""
    loadBalancerSourceRanges: []
  api:
    # Serves the API inside the cluster without TLS, at http://RELEASE-api.NAMESPACE.svc:8645.
    enabled: false
  # There is no CPU limit, because a throttled node votes late.
  resources:
    requests: { cpu: 2, memory: 4Gi }
    limits: { memory: 4Gi }
  # With OnDelete, an upgrade restarts the node only when you delete its pod.
  updateStrategy: { type: RollingUpdate }
  terminationGracePeriodSeconds: 90
  # A new node answers only when it has downloaded a snapshot. This allows an hour.
  startupProbe: { periodSeconds: 3, timeoutSeconds: 3, failureThreshold: 1200 }
  livenessProbe: { timeoutSeconds: 5, failureThreshold: 6 }
  readinessProbe: { periodSeconds: 5, timeoutSeconds: 5 }

  # Broker, workers and gateway take the following values too.
  # Annotations of the StatefulSet or Deployment.
  annotations: {}
  podLabels: {}
  podAnnotations: {}
  serviceAccount:
    # Set it to false to use an existing account. Palisade needs no permissions, and mounts no token.
    create: true
    # By default RELEASE-COMPONENT, or `default` if none is created.
    name: ""
    annotations: {}
  # These two are merged over the chart's hardened defaults.
  podSecurityContext: {}
  containerSecurityContext: {}
  priorityClassName: ""
  runtimeClassName: ""
  nodeSelector: {}
  tolerations: []
  # Added to the rules that keep workers apart from node and broker.
  affinity: {}
  topologySpreadConstraints: []
  dnsConfig: {}
  hostAliases: []
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  extraInitContainers: []
  extraContainers: []

broker:
  # The Secret with the pool's folder `broker`; RELEASE-broker by default.
  secret: ""
  service:
    type: ClusterIP
    annotations: {}
    loadBalancerClass: ""
    loadBalancerSourceRanges: []
  # Kubernetes gives no swap to a container whose memory request equals its limit.
  resources:
    requests: { cpu: 250m, memory: 1Gi }
    limits: { memory: 1Gi }
  terminationGracePeriodSeconds: 30
  startupProbe: { periodSeconds: 1, failureThreshold: 120 }
  livenessProbe: { timeoutSeconds: 5, failureThreshold: 6 }

  # See `node`.
  annotations: {}
  podLabels: {}
  podAnnotations: {}
  serviceAccount:
    create: true
    name: ""
    annotations: {}
  podSecurityContext: {}
  containerSecurityContext: {}
  priorityClassName: ""
  runtimeClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  dnsConfig: {}
  hostAliases: []
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  extraInitContainers: []
  extraContainers: []

worker:
  # If it is not set, a new release has one, and an upgrade keeps the number. Autoscaling ignores it.
  replicas: null
  # The Secret whose entry `worker.pem` is a file from `palisade node pool --add`; RELEASE-worker by default.
  secret: ""
  # Keeps workers off every host that runs a Palisade node or broker. It needs at least two hosts.
  separateHosts: true
  # A worker derives its slots, and the largest model that it runs, from these limits.
  resources:
    limits: { cpu: 2, memory: 8Gi }
  # Disk space for models, which each pod reserves on its host. The most used models are kept.
  cacheGiB: 32
  # A volume source instead of the host's disk, such as {ephemeral: …}. Pods cannot share a cache.
  cacheVolume: {}
  # Further options of `palisade node worker`, such as [--slots=4].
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
  # A worker is ready when it has its models, so an old pod stops only when a new one can do its work.
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxSurge: 25%, maxUnavailable: 0 }
  # Time for the node to hear of the new worker's models before an old worker stops.
  minReadySeconds: 10
  # Time for one pod to download all models. After it, the rollout counts as failed, and the old pods stay.
  progressDeadlineSeconds: 3600
  podDisruptionBudget:
    enabled: true
    # The next eviction waits until the replacement has its models.
    maxUnavailable: 1
    # Replaces maxUnavailable if it is set.
    minAvailable: null
  # Only readiness waits for models, so a long download causes no restart.
  startupProbe: { periodSeconds: 2, failureThreshold: 150 }
  livenessProbe: { timeoutSeconds: 5, failureThreshold: 6 }
  readinessProbe: { periodSeconds: 5, timeoutSeconds: 5 }

  # See `node`.
  annotations: {}
  podLabels: {}
  podAnnotations: {}
  serviceAccount:
    create: true
    name: ""
    annotations: {}
  podSecurityContext: {}
  containerSecurityContext: {}
  priorityClassName: ""
  runtimeClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  dnsConfig: {}
  hostAliases: []
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  extraInitContainers: []
  extraContainers: []

# Replicas of a gateway, at http://RELEASE-gateway.NAMESPACE.svc:8650. They share a wallet and a database.
gateway:
  enabled: false
  replicas: 2
  # The Secret with genesis.toml, wallet.json, wallet-password, token and database-password; RELEASE-gateway by
  # default. Its entries are in /credentials, so it can also hold the database's certificate authority.
  secret: ""
  # Required: the URL of a PostgreSQL database, without its password.
  database: ""
  # How long a new database keeps decisions, such as 10y or forever. It never changes an existing period.
  keep: ""
  # The URLs of nodes; this release's node by default, which needs node.api.enabled.
  api: []
  # The https:// URL of a source that you trust to say who the validators are. A new pod needs one unless the chain is young.
  checkpoint: ""
  # Required: the listings, or NAME=ROOT of registered models, that callers may use.
  models: []
  # Required: the most that all replicas together spend in a day, such as 20PAL.
  dailyLimit: ""
  # What to do about "store": false in a request: honour or overrule. Until you choose, such a request is refused.
  storeFalse: ""
  # Further options of `palisade gateway`.
  extraArgs: []
  resources:
    requests: { cpu: 500m, memory: 1Gi }
    limits: { memory: 1Gi }
  # Open requests get 30 seconds.
  terminationGracePeriodSeconds: 45
  startupProbe: { periodSeconds: 1, failureThreshold: 60 }
  livenessProbe: { timeoutSeconds: 5, failureThreshold: 6 }
  readinessProbe: { periodSeconds: 5, timeoutSeconds: 5 }

  # See `node`.
  annotations: {}
  podLabels: {}
  podAnnotations: {}
  serviceAccount:
    create: true
    name: ""
    annotations: {}
  podSecurityContext: {}
  containerSecurityContext: {}
  priorityClassName: ""
  runtimeClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  dnsConfig: {}
  hostAliases: []
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  extraInitContainers: []
  extraContainers: []

seccomp:
  # The path of a profile that you have installed, relative to the kubelet's folder `seccomp`.
  # If it is empty, a DaemonSet installs the image's profile on the workers' hosts.
  existingProfile: ""
  kubeletDir: /var/lib/kubelet
  # The DaemonSet has the workers' service account, node selector and tolerations.
  podLabels: {}
  podAnnotations: {}

# The lists hold NetworkPolicyPeer objects. An empty list allows nobody.
networkPolicy:
  enabled: true
  # Who may scrape the node, the workers and the gateway.
  metricsFrom:
    - namespaceSelector:
        matchLabels: { kubernetes.io/metadata.name: monitoring }
  # Who may use the node's API, apart from this release's gateway.
  apiFrom: []
  # Who may call the gateway.
  gatewayFrom: []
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
  interval: 15s

# The rules of deploy/prometheus/alerts.yml, for the Prometheus Operator. They cover all nodes and workers
# that a Prometheus scrapes, so enable them in only one release.
prometheusRule:
  enabled: false
  labels: {}
  # Labels for every alert, such as {team: ml}.
  alertLabels: {}
  # Names of alerts to leave out.
  disabled: []
  # Where the person on call reaches the page /runbooks of a node's API.
  runbookUrl: http://127.0.0.1:8645/runbooks

# Further manifests, such as an ExternalSecret. They are rendered as templates.
extraObjects: []
