#!/usr/bin/env bash
# Packs existing binaries into images with the Containerfile's layout, and loads them on every node.
#   images.sh STATE_DIR DIR TAG     DIR holds scalws-controller, scalws-agent and scalwsd. IMAGE_ENV: see image.sh
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
state=$1 folder=$2 tag=$3
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
image() { # image NAME PROGRAM...
  local name=$1 bin=$tmp/$1/usr/local/bin
  shift
  mkdir -p "$bin"
  for program in "$@"; do strip --strip-debug -o "$bin/$program" "$folder/$program"; done
  WITH_LIBS=1 IMAGE_USER=65532:65532 "$here/image.sh" "$state" "localhost/$name:$tag" "$tmp/$name" "/usr/local/bin/$1"
}
image scalws-controller scalws-controller
image scalws-proxy scalws-agent scalwsd
