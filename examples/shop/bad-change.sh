#!/bin/sh
# Makes a mistake in the fleet's settings while clients send requests, and shows how the staged rollout stops it.
# First run `cargo xtask up examples/shop --replicas 4` in another terminal, in the same directory.
set -u
: "${PORT:=8080}" "${STATE:=.scalws}" "${SCALWSCTL:=target/debug/scalwsctl}"
fleet="$(dirname "$0")/fleet.yaml"
responses=$(mktemp)
clients=
trap 'kill $clients; rm -f "$fleet" "$responses"' EXIT
trap 'exit 1' INT TERM

# One client or one host never decides a rollout, so use several of each.
for client in 1 2 3 4 5 6; do
  while :; do
    for host in assets.example.com mia.shop.example.com blog.example.com localhost; do
      curl --silent --output /dev/null --write-out '%{http_code}\n' --interface "127.0.1.$client" \
        --header "Host: $host" "http://127.0.0.1:$PORT/"
    done
    sleep 0.1
  done >>"$responses" &
  clients="$clients $!"
done

cat >"$fleet" <<EOF
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec:
  workload: {kind: Deployment, name: local}
  rollout: {strategy: Canary}
EOF
"$SCALWSCTL" wait --state "$STATE" >/dev/null || exit

echo 'Blocking the user agents "badbot|". The empty alternative matches every client.'
echo '  settings: {blockedUserAgents: ["badbot|"]}' >>"$fleet"
"$SCALWSCTL" wait --state "$STATE"
echo "scalwsctl wait exited with $?. $(grep -c 403 "$responses") of $(wc -l <"$responses") requests were denied."
