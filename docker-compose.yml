# Four validators that trust each other no further than the rules, a client that pays for a job, and a gateway.
#
#   cargo build --release
#                                the image takes these binaries; nothing is pulled or downloaded
#   docker compose up --build    four validators, a job that is paid for, and the gateway
#   docker compose down -v       ends the net and forgets it, keys included
#
# Without a Rust toolchain, PALISADE_TARGET=palisade builds the binaries in a container, too
# (docs/operations/containers.md). Host ports, on loopback only: PALISADE_API_PORT, 8645 by default, and
# PALISADE_GATEWAY_PORT, 8650.
# For test networks: all keys are made on this machine by `setup`.

x-hardened: &hardened
  user: "10001:10001"
  # Somebody has to reap what a killed launcher leaves: dead processes count against their user.
  init: true
  read_only: true
  tmpfs:
    - /tmp:rw,nosuid,nodev,noexec,size=64m,uid=10001,gid=10001
  cap_drop: [ALL]
  # A job is isolated by namespaces, mounts and filters of its own, which Docker's default profiles
  # refuse. deploy/seccomp-palisade.json grants those and is otherwise narrower than the default.
  security_opt:
    - no-new-privileges
    - seccomp=deploy/seccomp-palisade.json
    - apparmor=unconfined
  pids_limit: 1024
  mem_limit: 4g
  ulimits:
    core: 0
    nofile: 16384
  logging:
    driver: json-file
    options: { max-size: 10m, max-file: "3" }

x-sealed: &sealed
  <<: *hardened
  image: ${PALISADE_IMAGE:-palisade:local}
  build:
    context: .
    dockerfile: deploy/docker/Dockerfile
    target: ${PALISADE_TARGET:-prebuilt}

x-tools: &tools
  <<: *hardened
  # deploy/docker/tools-image.sh builds it.
  image: ${PALISADE_TOOLS_IMAGE:-palisade-tools:local}
  # These services run no sandbox, so the engine's own profiles apply.
  security_opt: [no-new-privileges]

# Client and gateway share a wallet, and therefore a database: SQLite in the volume `net`, unless
# deploy/docker/postgres.env names another.
x-recording: &recording
  XDG_STATE_HOME: /net/clients/client/state
  PALISADE_DATABASE: ${PALISADE_COMPOSE_DATABASE:-/net/clients/client/records.db}
  PALISADE_KEEP: 30d
  # Passed on from your shell, if it is set there: honour or overrule.
  PALISADE_STORE_FALSE:

x-validator: &validator
  <<: *sealed
  command: [node, run]
  depends_on:
    setup: { condition: service_completed_successfully }
  healthcheck:
    test: [CMD, /usr/local/bin/palisade, status, --probe, ready]
    interval: 3s
    timeout: 5s
    retries: 40
    start_period: 60s
  # No automatic restart: exits 70 to 78 want a person first (docs/reference/errors.md).
  restart: "no"
  stop_grace_period: 10s

services:
  # Writes genesis, four homes with keys of their own, and a client's wallet; once.
  setup:
    <<: *sealed
    network_mode: none
    command:
      - testnet
      - up
      - --files-only=/net
      - --if-missing
      - --names=alice,bob,carol,dave
      - --addr=10.77.1.11,10.77.1.12,10.77.1.13,10.77.1.14
      - --keys=random
      - --chain-name=palisade-compose-1
      - --client=client
    healthcheck: { disable: true }
    restart: "no"
    volumes:
      - net:/net
      - alice:/net/nodes/alice
      - bob:/net/nodes/bob
      - carol:/net/nodes/carol
      - dave:/net/nodes/dave

  alice:
    <<: *validator
    environment:
      PALISADE__METRICS__LISTEN: 10.77.2.11:9464
      PALISADE__METRICS__ALLOW_PLAIN: "true"
      # Plain HTTP inside the network `edge` and, published, on the host's loopback.
      PALISADE__API__LISTEN: 0.0.0.0:8645
      PALISADE__API__ALLOW_PLAIN: "true"
      PALISADE__API__AUTHORITIES: '["10.77.3.11:8645", "127.0.0.1:${PALISADE_API_PORT:-8645}", "localhost:${PALISADE_API_PORT:-8645}"]'
      # Not set, except by deploy/docker/workers.env.
      PALISADE__WORKERS__BROKER:
    ports: ["127.0.0.1:${PALISADE_API_PORT:-8645}:8645"]
    networks:
      p2p: { ipv4_address: 10.77.1.11 }
      monitoring: { ipv4_address: 10.77.2.11 }
      edge: { ipv4_address: 10.77.3.11 }
    volumes: ["alice:/home/palisade"]

  bob:
    <<: *validator
    environment: { PALISADE__METRICS__LISTEN: "10.77.2.12:9464", PALISADE__METRICS__ALLOW_PLAIN: "true" }
    networks:
      p2p: { ipv4_address: 10.77.1.12 }
      monitoring: { ipv4_address: 10.77.2.12 }
    volumes: ["bob:/home/palisade"]

  carol:
    <<: *validator
    environment: { PALISADE__METRICS__LISTEN: "10.77.2.13:9464", PALISADE__METRICS__ALLOW_PLAIN: "true" }
    networks:
      p2p: { ipv4_address: 10.77.1.13 }
      monitoring: { ipv4_address: 10.77.2.13 }
    volumes: ["carol:/home/palisade"]

  dave:
    <<: *validator
    environment: { PALISADE__METRICS__LISTEN: "10.77.2.14:9464", PALISADE__METRICS__ALLOW_PLAIN: "true" }
    networks:
      p2p: { ipv4_address: 10.77.1.14 }
      monitoring: { ipv4_address: 10.77.2.14 }
    volumes: ["dave:/home/palisade"]

  # Pays for one job and follows it to its end. More of them:
  #   docker compose run --rm client run MODEL INPUT
  client:
    <<: *sealed
    entrypoint: [/usr/local/bin/palisade, --home=/net/clients/client, --api=http://10.77.3.11:8645]
    command:
      - run
      - /examples/digits/digits.onnx
      - /examples/digits/samples/digit-00.npy
    healthcheck: { disable: true }
    restart: "no"
    environment: *recording
    depends_on:
      alice: { condition: service_healthy }
      bob: { condition: service_healthy }
      carol: { condition: service_healthy }
      dave: { condition: service_healthy }
    networks: [edge]
    volumes:
      - net:/net
      - postgres-socket:/run/postgresql
      - ./examples:/examples:ro

  # Imports the sample model for the gateway. More of them:
  #   docker compose run --rm import Xenova/all-MiniLM-L6-v2
  import:
    <<: *sealed
    entrypoint: [/usr/local/bin/palisade, model, import]
    command: [/examples/digits/digits.onnx]
    healthcheck: { disable: true }
    restart: "no"
    networks: [edge]
    volumes:
      - gateway:/home/palisade
      - ./examples:/examples:ro

  # Pays with the client's wallet. Its token: docker compose exec gateway palisade gateway token
  gateway:
    <<: *sealed
    command:
      - gateway
      # Plain HTTP inside the network `edge` and, published, on the host's loopback.
      - --listen=0.0.0.0:8650
      - --allow-plain
      - --metrics=10.77.2.15:9615
      - --api=http://10.77.3.11:8645
      - --genesis=/net/clients/client/genesis.toml
      - --wallet=/net/clients/client/keys/wallet-client.json
      - --password-file=/net/clients/client/password
      - --daily-limit=100PAL
      - --all-models
    environment: *recording
    healthcheck: { disable: true }
    restart: "no"
    ports: ["127.0.0.1:${PALISADE_GATEWAY_PORT:-8650}:8650"]
    depends_on:
      import: { condition: service_completed_successfully }
      alice: { condition: service_healthy }
    networks:
      edge: {}
      monitoring: { ipv4_address: 10.77.2.15 }
    volumes:
      - net:/net
      - postgres-socket:/run/postgresql
      - gateway:/home/palisade

  # docker compose --env-file deploy/docker/postgres.env up: pulls PostgreSQL, in which client and gateway record.
  postgres:
    <<: *hardened
    profiles: [postgres]
    image: ${PALISADE_POSTGRES_IMAGE:-postgres:18}
    user: postgres
    security_opt: [no-new-privileges]
    tmpfs: [/tmp]
    # Only containers with its socket can connect, so it needs neither a password nor TLS.
    network_mode: none
    environment: { PGDATA: /var/lib/postgresql/data }
    entrypoint: [sh, -ec]
    command:
      - |
        [ -e "$$PGDATA/PG_VERSION" ] || initdb --username palisade --auth trust --encoding UTF8
        exec postgres -c listen_addresses= -c unix_socket_directories=/run/postgresql
    stop_signal: SIGINT
    restart: on-failure
    volumes:
      - postgres:/var/lib/postgresql
      - postgres-socket:/run/postgresql

  # docker compose --env-file deploy/docker/workers.env up --scale worker=3: alice runs her jobs on workers.
  # This service creates the pool in her home, and gives broker and workers only their own certificates.
  pool:
    <<: *tools
    profiles: [workers]
    network_mode: none
    environment:
      PALISADE__WORKERS__BROKER:
    entrypoint: [sh, -ec]
    command:
      - |
        broker=$${PALISADE__WORKERS__BROKER:?run Compose with --env-file deploy/docker/workers.env}
        [ -e pool/workers/compose.pem ] || palisade node pool --add compose --dir pool --broker "$$broker"
        cp -p pool/broker/* /pool/broker
        cp -p pool/workers/compose.pem /pool/worker
    restart: "no"
    depends_on:
      setup: { condition: service_completed_successfully }
    volumes:
      - alice:/home/palisade
      - broker:/pool/broker
      - worker:/pool/worker

  broker:
    <<: *tools
    profiles: [workers]
    # With exact timers, Go's runtime wakes a monitor thread several times for each message.
    entrypoint: [sh, -c, "echo 5000000 >/proc/self/timerslack_ns; exec nats-server --config nats.conf"]
    working_dir: /pool/broker
    # With more threads, the server spends a quarter of its processor time on waking them.
    environment: { GOMAXPROCS: "1" }
    # The same as mem_limit, so that the inputs of jobs are never written to swap.
    memswap_limit: 4g
    restart: on-failure
    depends_on:
      pool: { condition: service_completed_successfully }
    networks: [p2p, pool]
    volumes: ["broker:/pool/broker:ro"]

  worker:
    <<: *sealed
    profiles: [workers]
    command:
      - node
      - worker
      - --credentials=/pool/worker/compose.pem
      - --cache=/home/palisade/cache
      - --slots=2
      - --metrics=0.0.0.0:9616
    memswap_limit: 4g
    healthcheck: { disable: true }
    restart: on-failure
    stop_grace_period: 15m
    depends_on: [broker]
    networks: [pool]
    volumes:
      - worker:/pool/worker:ro
      # An anonymous volume, so that each replica has its own cache.
      - /home/palisade

  # docker compose --profile monitoring up: pulls Prometheus, which finds deploy/prometheus.
  prometheus:
    profiles: [monitoring]
    image: ${PALISADE_PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    user: "65534:65534"
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus, --storage.tsdb.retention.time=30d]
    ports: ["127.0.0.1:9090:9090"]
    # It joins the workers' network, because in `monitoring` they could reach the nodes.
    networks: [monitoring, edge, pool]
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - prometheus:/prometheus

  # In the same profile: the dashboards of deploy/grafana at http://127.0.0.1:3000. Visitors are
  # viewers; there is no account to log in with, and nothing is stored.
  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.4.3
    user: "472:0"
    read_only: true
    tmpfs:
      - /tmp:rw,nosuid,nodev,noexec,size=64m,uid=472
      - /var/lib/grafana:rw,nosuid,nodev,noexec,size=256m,uid=472
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    pids_limit: 256
    mem_limit: 1g
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/requests.json
      # No requests to the internet. Plugin updates would also fail on the read-only root.
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
    ports: ["127.0.0.1:3000:3000"]
    networks: [monitoring, edge]
    volumes:
      - ./deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deploy/grafana/dashboards:/etc/grafana/dashboards:ro

networks:
  # Peers only: no route out.
  p2p:
    internal: true
    ipam: { config: [{ subnet: 10.77.1.0/24 }] }
  # Metrics only: no route out.
  monitoring:
    internal: true
    ipam: { config: [{ subnet: 10.77.2.0/24 }] }
  edge:
    ipam: { config: [{ subnet: 10.77.3.0/24 }] }
  # Workers, their broker and Prometheus: no route out, and none to a node.
  pool:
    internal: true

volumes:
  net: {}
  alice: {}
  bob: {}
  carol: {}
  dave: {}
  gateway: {}
  postgres: {}
  postgres-socket: {}
  broker: {}
  worker: {}
  prometheus: {}
