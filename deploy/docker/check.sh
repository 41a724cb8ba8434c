#!/usr/bin/env bash
# What deploy/ promises about containers, tried on this machine's Docker engine:
#
#   deploy/docker/check.sh BINARY SUITE TESTBED
#
# SUITE and TESTBED are the sandbox's integration tests and their launcher. `.ci/run containers`
# builds all three and calls this script.
#
# 1 the image builds from the binary alone; 2 `node check` in a default container says what is missing,
# and the demo passes there without a flag (BINARY needs the default features for that);
# 3 every attack is blocked, and 4 the sandbox's own suite passes, in a container started exactly as
# docker-compose.yml says; 5 `up` brings four validators past height 20 and a paid job; 6 with the profile
# `workers`, alice runs a paid job on a worker, the workers can be scaled, and Prometheus scrapes each.
# Nothing is pulled. Exit 3: there is no engine or no Compose here, nothing was checked.
set -euo pipefail
binary=$(realpath "${1:?which binary}")
suite=$(realpath "${2:?which suite}")
testbed=$(realpath "${3:?which testbed}")
cd "$(dirname "$0")/../.."

if ! docker version >/dev/null 2>&1; then
    echo "no Docker engine answers: containers were NOT checked" >&2
    exit 3
fi
if docker compose version >/dev/null 2>&1; then
    compose=(docker compose)
elif docker-compose version >/dev/null 2>&1; then
    compose=(docker-compose)
else
    echo "no Compose here: containers were NOT checked" >&2
    exit 3
fi

project=palisade-check-$$
export PALISADE_IMAGE=$project PALISADE_TARGET=prebuilt PALISADE_API_PORT=${PALISADE_API_PORT:-28645}
export PALISADE_GATEWAY_PORT=${PALISADE_GATEWAY_PORT:-28650}
export PALISADE_TOOLS_IMAGE=$project-tools PALISADE_PROMETHEUS_IMAGE=$project-prometheus
export PALISADE_POSTGRES_IMAGE=$project-postgres
context=$(mktemp -d)

with_workers() { "${compose[@]}" -p "$project" --env-file deploy/docker/workers.env "$@"; }
with_postgres() { "${compose[@]}" -p "$project" --env-file deploy/docker/postgres.env "$@"; }

tidy() {
    docker rm -f "$project-prometheus" >/dev/null 2>&1 || true
    with_postgres rm --stop --force postgres >/dev/null 2>&1 || true
    with_workers down -v --remove-orphans >/dev/null 2>&1 || true
    docker image rm -f "$PALISADE_POSTGRES_IMAGE" "$PALISADE_PROMETHEUS_IMAGE" "$PALISADE_TOOLS_IMAGE" "$project" \
        >/dev/null 2>&1 || true
    rm -rf "$context"
}
trap tidy EXIT

step() { printf -- '-- %s\n' "$*"; }
fail() { printf 'FAILED: %s\n' "$*" >&2; exit 1; }
# One command in a container of the service `setup`: sealed as all are, without a network.
sealed() { "${compose[@]}" -p "$project" run --rm -T "$@"; }

step "image from $binary"
mkdir -p "$context/deploy/docker"
cp -a deploy/docker/{skeleton,certs} "$context/deploy/docker/"
cp "$binary" "$context/palisade"
docker build --quiet --file deploy/docker/Dockerfile --target prebuilt --build-arg BINARIES=. \
    --tag "$project" "$context" >/dev/null

step "node check in a default container"
code=0
said=$(docker run --rm "$project" node check --sandbox) || code=$?
[ "$code" = 8 ] || fail "node check ended with $code in a default container, 8 was expected: $said"
for word in 'fail .*container' 'fail .*namespaces' seccomp=deploy/seccomp-palisade.json \
    apparmor=unconfined 'node print container-profile'; do
    grep -q -e "$word" <<<"$said" || fail "node check does not say \`$word\`: $said"
done

step "the demo in a default container"
said=$(docker run --rm "$project" demo 2>&1) || fail "demo: $said"
grep '^10 of 10 facts hold' <<<"$said" || fail "demo: $said"
[ "$(grep -c '^warning: .* without user namespaces' <<<"$said")" = 1 ] ||
    fail "the demo does not say once what is missing: $said"

for profile in runner native; do
    step "every attack, as a $profile job, sealed as composed"
    sealed -e 'PALISADE__SANDBOX__ALLOW_DEGRADED=["cgroup"]' setup \
        node check --attacks "$profile" --output json >"$context/attacks.json"
    blocked=$(grep -o '"blocked":true' "$context/attacks.json" | wc -l)
    if [ "$blocked" -lt 60 ] || grep -q '"blocked":false' "$context/attacks.json"; then
        fail "attacks as $profile: $(cat "$context/attacks.json")"
    fi
    echo "$blocked attacks, all blocked"
done

step "the sandbox's own suite, sealed as composed"
# The suite writes programs and needs a dynamic one: a directory that is not noexec, and /bin/true.
run_suite() {
    sealed -v "$suite:/suite:ro" -v "$testbed:/sandbox-testbed:ro" -v /bin/true:/bin/true:ro -v /lib:/lib:ro \
        -v "$testbed-dynamic:/sandbox-testbed-dynamic:ro" \
        -v /lib64:/lib64:ro -e SANDBOX_TESTBED=/sandbox-testbed -e TMPDIR=/net -e RUST_TEST_THREADS=2 \
        --entrypoint /suite setup "$@" 2>&1 |
        tee "$context/suite" | grep -E '^test result|FAILED|panicked|warning' || true
    grep -q '^test result: ok' "$context/suite" || fail "suite: $(tail -40 "$context/suite")"
}
run_suite
# Those of `degraded` start a shell and `unshare`, which the image does not have.
mapfile -t tests < <(sed -n 's/^test \(.*\) \.\.\. ignored, needs user namespaces$/\1/p' "$context/suite" |
    grep -v '^degraded::')
[ "${#tests[@]}" -gt 0 ] || fail "the suite lists no test that needs user namespaces"
run_suite --ignored --exact "${tests[@]}"

step "up: four validators, height 20, a paid job"
"${compose[@]}" -p "$project" up -d >/dev/null 2>"$context/up" || fail "up: $(tail "$context/up")"
status() { "${compose[@]}" -p "$project" exec -T "$1" palisade status --output json; }
field() { grep -o "\"$1\":[^,}]*" | sed -n '1s/.*://p' | tr -d '"'; }
deadline=$((SECONDS + 240))
for node in alice bob carol dave; do
    until [ "$(status "$node" | field height)" -ge 20 ]; do
        [ $SECONDS -lt $deadline ] || fail "$node is not at height 20 after four minutes"
        sleep 1
    done
    status "$node" | grep -q '"can_earn":true' || fail "$node cannot earn: $(status "$node")"
    echo "$node: height $(status "$node" | field height), tier $(status "$node" | field tier), can earn"
done
client=$("${compose[@]}" -p "$project" ps -q client)
[ -n "$client" ] || client=$(docker ps -aq --filter "label=com.docker.compose.project=$project" \
    --filter label=com.docker.compose.service=client)
timeout 120 docker wait "$client" >/dev/null || fail "the job did not end: $(docker logs "$client" 2>&1 | tail -20)"
[ "$(docker inspect -f '{{.State.ExitCode}}' "$client")" = 0 ] ||
    fail "the job was not paid: $(docker logs "$client" 2>&1 | tail -20)"
printed=$(docker logs "$client" 2>&1)
grep -x 'label i64 \[1\] = 4' <<<"$printed" || fail "the answer is not the digit 4: $printed"
grep ' signed by ' <<<"$printed" || fail "the job has no receipt: $printed"

step "its proof verifies against the checkpoint of a node"
sealed --no-deps client decisions export >"$context/proof.json" || fail "the job is not recorded"
model=$(sealed --no-deps client --output json decisions find | field model)
report=$("${compose[@]}" -p "$project" exec -T alice palisade --output json verify /dev/stdin \
    --model "$model" --checkpoint http://127.0.0.1:8645 <"$context/proof.json") || fail "not proven: $report"

step "a job's output is for who paid, on a listener off loopback"
job=$(grep -o '"job":{.*' <<<"$report" | field id)
code=0
"${compose[@]}" -p "$project" exec -T alice palisade \
    --api http://127.0.0.1:8645 job watch "$job" --output-dir /tmp/asked >/dev/null 2>"$context/asked" || code=$?
if [ "$code" != 6 ] || ! grep -q auth.role "$context/asked"; then
    fail "another client's request for job $job ended with $code: $(cat "$context/asked")"
fi

step "the gateway gives a verified answer"
token=$("${compose[@]}" -p "$project" exec -T gateway palisade gateway token)
pixels=$(printf '0,%.0s' {1..63})0
ask_gateway() {
    curl --silent --show-error --fail-with-body --noproxy '*' --header "Authorization: Bearer $token" \
        --data '{"inputs":[{"name":"image","datatype":"FP32","shape":[1,1,8,8],"data":['"$pixels"']}]}' \
        "http://127.0.0.1:$PALISADE_GATEWAY_PORT/v2/models/digits/infer" >"$context/answer"
}
ask_gateway || fail "gateway: $(cat "$context/answer")"
grep -o '"job":"[0-9a-f]*"' "$context/answer"

step "the profile workers: one worker, three workers, a paid job"
deploy/docker/tools-image.sh "$project" "$PALISADE_TOOLS_IMAGE" >/dev/null
pool_metric() {
    docker run --rm --network "${project}_monitoring" --entrypoint wget "$PALISADE_TOOLS_IMAGE" \
        -Y off -qO- http://10.77.2.11:9464/metrics | sed -n "s/^palisade_pool_$1 //p"
}
for count in 1 3; do
    with_workers up -d --scale worker=$count alice worker >/dev/null 2>"$context/up" ||
        fail "up: $(tail "$context/up")"
    deadline=$((SECONDS + 240))
    until [ "$(pool_metric workers 2>/dev/null)" = $count ]; do
        [ $SECONDS -lt $deadline ] || fail "alice lacks $count workers: $(with_workers logs --tail 10)"
        sleep 1
    done
done
# A job does not call every validator.
deadline=$((SECONDS + 240))
until grep ' signed by .*alice' "$context/job" 2>/dev/null; do
    [ $SECONDS -lt $deadline ] || fail "alice has attested no job: $(status alice)"
    with_workers run --rm -T --no-deps client >"$context/job" 2>&1 || fail "job: $(cat "$context/job")"
done
[ "$(pool_metric results_total)" -gt 0 ] || fail "no result came from a worker"

step "Prometheus scrapes every worker"
# This machine's Prometheus takes the place of the image that Compose would pull.
program=$(command -v prometheus)
install -D "$program" "$context/prometheus/root/bin/prometheus"
for library in $(ldd "$program" 2>/dev/null | grep -o '/[^ ]*'); do
    install -D "$library" "$context/prometheus/root$library"
done
mkdir "$context/prometheus/root/prometheus"
printf '%s\n' "FROM $PALISADE_TOOLS_IMAGE" 'COPY --chown=65534:65534 root/ /' 'ENTRYPOINT ["prometheus"]' \
    >"$context/prometheus/Dockerfile"
docker build --quiet --tag "$PALISADE_PROMETHEUS_IMAGE" "$context/prometheus" >/dev/null
with_workers run -d --name "$project-prometheus" prometheus >/dev/null
deadline=$((SECONDS + 240))
until docker exec "$project-prometheus" wget -Y off -qO- http://127.0.0.1:9090/api/v1/query \
    --post-data 'query=sum(palisade_worker_ready{job="palisade-worker"})' 2>/dev/null | grep ',"3"]'; do
    [ $SECONDS -lt $deadline ] || fail "Prometheus lacks 3 ready workers: $(docker logs --tail 10 "$project-prometheus" 2>&1)"
    sleep 2
done
docker rm -f "$project-prometheus" >/dev/null

step "nothing is privileged"
for container in $(with_workers ps -q); do
    found=$(docker inspect -f \
        '{{.HostConfig.Privileged}} {{.HostConfig.CapDrop}} {{.HostConfig.CapAdd}} {{.HostConfig.ReadonlyRootfs}} {{.Config.User}}' \
        "$container")
    [ "$found" = 'false [ALL] [] true 10001:10001' ] || fail "$container is $found"
done

step "the profile postgres: the gateway records there"
# This machine's PostgreSQL takes the place of the image that Compose would pull.
prefix=$(dirname "$(dirname "$(realpath "$(command -v postgres)")")")
root=$context/postgres/root
mkdir -p "$root$prefix" "$root/etc" "$context"/postgres/own/{var/lib,run}/postgresql
cp -a "$prefix"/{bin,lib,share} "$root$prefix"
for library in $(ldd "$prefix"/bin/{initdb,postgres,psql} "$prefix"/lib/libc*.so* 2>/dev/null | grep -o '\s/[^ ]*' | sort -u); do
    [[ $library == "$prefix"/* ]] || install -D "$library" "$root$library"
done
echo 'postgres:x:999:999::/var/lib/postgresql:/bin/sh' >"$root/etc/passwd"
printf '%s\n' "FROM $PALISADE_TOOLS_IMAGE" 'COPY root/ /' 'COPY --chown=999:999 own/ /' "ENV PATH=$prefix/bin:/bin" \
    >"$context/postgres/Dockerfile"
docker build --quiet --tag "$PALISADE_POSTGRES_IMAGE" "$context/postgres" >/dev/null
with_postgres up -d --no-deps postgres gateway >/dev/null 2>"$context/up" || fail "up: $(tail "$context/up")"
deadline=$((SECONDS + 120))
until curl --silent --fail --noproxy '*' "http://127.0.0.1:$PALISADE_GATEWAY_PORT/v2/health/ready" >/dev/null; do
    [ $SECONDS -lt $deadline ] || fail "the gateway is not ready: $(with_postgres logs --tail 10 postgres gateway)"
    sleep 1
done
ask_gateway || fail "gateway: $(cat "$context/answer")"
job=$(field job <"$context/answer")
with_postgres exec -T gateway palisade --output json decisions find | grep -o "$job-0" || fail "job $job is not recorded"
with_postgres exec -T gateway palisade database status | grep postgres || fail "the gateway uses another database"
echo "containers hold: all checks passed"
