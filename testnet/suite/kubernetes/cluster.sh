#!/usr/bin/env bash
# Runs a command on a new Kubernetes cluster of one host: cluster.sh FOLDER COMMAND...
#
# FOLDER has `images.tar`, which includes $PAUSE_IMAGE, and becomes the working directory. $CNI_PLUGINS is the
# folder of the network plugins. The cluster has its own namespaces and control groups: no packet leaves it,
# it cannot change this machine's kernel settings, and all its processes end with the command.
set -euo pipefail
script=$(realpath "$0")
cd "$1"
HOST=10.99.0.1

# Prints the controllers of each hierarchy of cgroup v1, and this process's group in it.
hierarchies() { awk -F: '$2 != "" { print $2, $3 }' /proc/self/cgroup; }

# After a signal, the cluster's processes may still be exiting.
remove_groups() {
    trap '' INT TERM
    for group in "${groups[@]}"; do
        for _ in {1..30}; do
            [ -d "$group" ] || continue 2
            find "$group" -depth -type d -delete 2>/dev/null || sleep 1
        done
        echo "cannot remove $group" >&2
    done
}

isolate() {
    groups=()
    while read -r controllers path; do
        groups+=("/sys/fs/cgroup/${controllers#name=}$path/palisade-kubernetes-$$")
    done < <(hierarchies)
    trap remove_groups EXIT
    mkdir "${groups[@]}"
    (
        for group in "${groups[@]}"; do
            for file in cpuset.cpus cpuset.mems; do
                [ ! -e "$group/$file" ] || cat "$group/../$file" >"$group/$file"
            done
            echo $BASHPID >"$group/cgroup.procs"
        done
        exec unshare --net --mount-proc --pid --uts --ipc --cgroup --kill-child "$script" . "$@"
    )
}

prepare_host() {
    mount -t sysfs -o ro sysfs /sys
    echo "nameserver $HOST" >resolv.conf
    mount --bind resolv.conf /etc/resolv.conf
    for folder in /run /var/lib /var/log /sys/fs/cgroup; do mount -t tmpfs tmpfs $folder; done
    while read -r controllers _; do
        mount --mkdir -t cgroup -o "${controllers/name=/none,name=}" cgroup "/sys/fs/cgroup/${controllers#name=}"
    done < <(hierarchies)
    # Only the settings of our own network stay writable. The kubelet sees copies of those that it insists on.
    mount --bind /proc/sys/net /proc/sys/net
    mount --rbind -o ro /proc/sys /proc/sys
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        copy=$(mktemp -p /run)
        echo "${setting#*=}" >"$copy"
        [ ! -e "/proc/sys/${setting%=*}" ] || mount --bind "$copy" "/proc/sys/${setting%=*}"
    done
    mount --make-rshared /
    hostname one
    ip link set lo up
    ip link add host up type bridge
    ip address add $HOST/24 dev host
    ip route add default dev host
}

configure() {
    mkdir cni
    cat >cni/pods.conf <<END
{"cniVersion": "0.3.1", "name": "pods", "type": "ptp",
 "ipam": {"type": "host-local", "subnet": "10.97.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}
END
    cat >containerd.toml <<END
version = 2
root = "$PWD/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$PAUSE_IMAGE"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { conf_dir = "$PWD/cni", bin_dir = "$CNI_PLUGINS" }
END
    cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
cgroupsPerQOS: false
clusterDNS: [$HOST]
clusterDomain: cluster.local
enforceNodeAllocatable: []
evictionHard: { memory.available: 1Mi }
failSwapOn: false
imageGCHighThresholdPercent: 100
oomScoreAdj: 0
protectKernelDefaults: true
syncFrequency: 10s
volumePluginDir: $PWD/plugins
END
    cat >Corefile <<END
. {
    bind $HOST
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG
    }
}
END
    echo "search cluster.local" >>resolv.conf
    openssl genrsa -out accounts.key 2048 2>/dev/null
    token=$(openssl rand -hex 16)
    echo "$token,admin,1,system:masters" >tokens
    install -m 600 /dev/stdin "$KUBECONFIG" <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{ name: test, context: { cluster: test, user: admin } }]
users: [{ name: admin, user: { token: "$token" } }]
clusters: [{ name: test, cluster: { server: "https://$HOST:6443", insecure-skip-tls-verify: true } }]
END
}

start() { "$@" &>"$1.log" & }

await() {
    local deadline=$((SECONDS + 240))
    until "$@" &>await.log; do
        if [ $SECONDS -ge $deadline ]; then
            tail -n 8 ./*.log
            echo "the cluster did not start: $*" >&2
            exit 1
        fi
        sleep 2
    done
}

start_cluster() {
    start containerd --config containerd.toml
    start etcd --data-dir /var/lib/etcd
    start kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --token-auth-file tokens \
        --service-account-{key,signing-key}-file=accounts.key --service-account-issuer https://one \
        --advertise-address $HOST --service-cluster-ip-range 10.98.0.0/24 --watch-cache=false \
        --kubelet-preferred-address-types InternalIP
    await ctr --namespace k8s.io images import images.tar
    await kubectl get --raw /readyz
    local client=(--kubeconfig "$KUBECONFIG")
    start kube-controller-manager "${client[@]}" --leader-elect=false --secure-port 0 \
        --flex-volume-plugin-dir "$PWD/plugins"
    start kube-scheduler "${client[@]}" --leader-elect=false --secure-port 0
    start kubelet "${client[@]}" --config kubelet.yaml --node-ip $HOST
    await kubectl wait --for condition=Ready node/one
    start kube-proxy "${client[@]}" --conntrack-max-per-core 0 --oom-score-adj 0
    start coredns
    await getent hosts kubernetes.default.svc
}

if [ $$ != 1 ]; then
    isolate "${@:2}"
    exit
fi
# Process 1 ignores the signals that it does not handle.
trap 'exit 130' INT TERM
export HOME=$PWD KUBECONFIG=$PWD/kubeconfig
unset {HTTP,HTTPS,ALL}_PROXY {http,https,all}_proxy "${!XDG_@}"
prepare_host
configure
start_cluster
"${@:2}"
