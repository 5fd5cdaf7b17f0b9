#!/usr/bin/env bash
# Injects a fault. NAME: etcd, kube-apiserver, kube-controller-manager, kube-scheduler, containerd, kubelet, kube-proxy (ON=2: on node-2)
#   ctl.sh STATE_DIR stop|start|restart|hang|resume NAME
#     stop: SIGKILL and keep it down until start; restart: SIGKILL only; hang and resume: SIGSTOP and SIGCONT
#   ctl.sh STATE_DIR lose|unplug|plug N
#     kills node N (2 and up) with all its pods, disconnects its network, or reconnects it
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
state=$1 what=$2 name=$3
signal() { "$here/enter.sh" "$state" sh -c "kill -$1 \$(cat /run/$name.pid)"; }
case $what in
stop)
  "$here/enter.sh" "$state" touch "/run/$name.hold"
  # The process may be restarting, so repeat until it is gone.
  while signal KILL 2>/dev/null; do sleep 0.05; done
  ;;
start) "$here/enter.sh" "$state" rm -f "/run/$name.hold" ;;
restart) signal KILL ;;
hang) signal STOP ;;
resume) signal CONT ;;
lose) kill -KILL "$(cat "$state/pid-$name")" ;;
unplug) "$here/enter.sh" "$state" ip link set "n$name" down ;;
plug) "$here/enter.sh" "$state" ip link set "n$name" up ;;
*) echo "unknown: $what" >&2; exit 2 ;;
esac
