#!/usr/bin/env bash
# Gives each Service of type LoadBalancer its own address, as a cloud would: lb.sh [PREFIX [FIRST]]
# Needs kubectl and KUBECONFIG, and runs until killed. Default addresses: 198.51.100.100 to .254. A Service with spec.loadBalancerIP
# gets that address if it has the prefix and is free, and none otherwise.
# kube-proxy serves such an address by itself, for TCP and UDP (ipMode VIP); the range must be routed to the node (ANYIP in config.sh).
set -uo pipefail
prefix=${1:-198.51.100.} first=${2:-100}
next=$first watch=
declare -A wanted assigned owner # by Service, by Service and by address
trap '[ -z "$watch" ] || kill "$watch"; exit 0' EXIT INT TERM

release() { # release SERVICE
  [ -z "${assigned[$1]-}" ] || unset "owner[${assigned[$1]}]"
  unset "assigned[$1]"
}

assign() { # assign SERVICE: updates its status unless it has the right address
  local service=$1 ip=${wanted[$1]} ingress=null n
  if [ -n "$ip" ]; then
    [[ $ip == "$prefix"* && ${owner[$ip]-$service} == "$service" ]] || ip=
  else
    ip=${assigned[$service]-}
    # Round robin, because conntrack entries and clients may still use an address that was just released.
    for ((n = first; n < 255 && ${#ip} == 0; n++)); do
      [ -n "${owner[$prefix$next]-}" ] || ip=$prefix$next
      next=$((next < 254 ? next + 1 : first))
    done
  fi
  [ "$ip" != "${assigned[$service]-}" ] || return
  [ -z "$ip" ] || ingress="[{\"ip\":\"$ip\",\"ipMode\":\"VIP\"}]"
  kubectl -n "${service%/*}" patch service "${service#*/}" --subresource=status --type=merge \
    -p "{\"status\":{\"loadBalancer\":{\"ingress\":$ingress}}}" || return
  release "$service"
  [ -z "$ip" ] || assigned[$service]=$ip owner[$ip]=$service
}

while :; do
  wanted=() assigned=() owner=()
  while IFS=, read -r service ip; do
    [ -z "$ip" ] || assigned[$service]=$ip owner[$ip]=$service
  done < <(kubectl get services -A -o 'jsonpath={range .items[*]}{.metadata.namespace}/{.metadata.name},{.status.loadBalancer.ingress[0].ip}{"\n"}{end}')
  exec 3< <(exec kubectl get services -A --watch --output-watch-events \
    -o 'jsonpath={.type},{.object.metadata.namespace}/{.object.metadata.name},{.object.spec.type},{.object.spec.loadBalancerIP}{"\n"}')
  watch=$!
  while IFS=, read -r event service type ip <&3; do
    if [ "$event" != DELETED ] && [ "$type" = LoadBalancer ]; then
      wanted[$service]=$ip
    else
      release "$service"
      unset "wanted[$service]"
    fi
    # All of them, because another Service may be waiting for an address that is now free.
    for service in "${!wanted[@]}"; do assign "$service"; done
  done
  watch=
  sleep 1
done
