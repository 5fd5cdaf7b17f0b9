# Settings that the environment can override. The other scripts source this file.
# shellcheck shell=bash
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
: "${BIN:=$here/../../target/cluster/current/bin}" # the binaries from `cargo xtask cluster build`
: "${KUBERNETES_BIN:=$BIN}"          # kube-apiserver, kubelet and the other servers, to test another version
: "${NODE:=1}"                       # how many nodes; 0: control plane only (no containerd, kubelet, kube-proxy)
: "${KCM:=1}"                        # 0: no controller manager
: "${SCHED:=$((NODE > 0))}"          # 0: no scheduler
: "${LB:=0}"                         # 1: Services of type LoadBalancer get an address (lb.sh); only with nodes
: "${DNS:=$((NODE > 0))}"            # 0: no CoreDNS
: "${PROXY_MODE:=nftables}"          # or iptables
: "${SYNC_FREQUENCY:=2s}"            # how often the kubelet resyncs a pod, which updates its volumes
: "${NODE_NET:=192.0.2}"             # node-1 is .10, node-2 .11 ...: a documentation range, can't be a real host
: "${SERVICE_CIDR:=10.96.0.0/16}"
: "${SERVICE_IP:=10.96.0.1}"         # the first of SERVICE_CIDR: kubernetes.default
: "${DNS_IP:=10.96.0.10}"
: "${POD_NET:=10.244}"               # node-1 has .0.0/24, node-2 .1.0/24 ...
: "${ANYIP:=198.51.100.0/24 2001:db8::/64}" # any process may bind these: load balancer addresses, fake endpoints
: "${APISERVER_ARGS:=}" "${KCM_ARGS:=}"
: "${LIFELINE:=0}"                   # 1: stop the cluster when the stdin of up.sh closes
node_ip() { echo "$NODE_NET.$((9 + $1))"; }
