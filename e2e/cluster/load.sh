#!/usr/bin/env bash
# Imports image archives on every node, or only on node $ON: load.sh STATE_DIR ARCHIVE...
set -euo pipefail
dir=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
state=$1
shift
for pid in "$state"/pid "$state"/pid-*; do
  node=${pid##*/pid-}
  [ -e "$pid" ] && [ "$pid" != "$state/pid" ] || node=1
  [ -e "$pid" ] && [ "${ON:-$node}" = "$node" ] || continue
  for archive in "$@"; do
    ON=$node "$dir/enter.sh" "$state" ctr -n k8s.io images import "$(realpath "$archive")"
  done
done
