#!/usr/bin/env bash
# Runs the ingress-nginx controller on Debian's nginx instead of its image: run.sh PROGRAM MODULE_DIR STATE_DIR FLAG...
# Needs root, KUBECONFIG, POD_NAME and POD_NAMESPACE. nginx logs to STATE_DIR/log. Everything exits with this process.
#
# The controller, its template and its Lua code are the real ones. Debian has no Lua for streams and lacks some Lua libraries, so TCP and UDP
# services, HTTP/2, load balancing, affinity, ExternalName Services, OCSP and global rate limits do not work.
set -euo pipefail
if [ "$$" != 1 ]; then
  exec unshare --mount --pid --mount-proc --kill-child "$0" "$@"
fi
program=$1 module=$2 state=$3
shift 3

# The controller has fixed paths below /etc, /tmp and /var/log.
mkdir -p "$state"/{etc,work,log}
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$state/etc,workdir=$state/work" /etc
mount --bind "$state/log" /var/log/nginx
mkdir -p /etc/ingress-controller/telemetry
cp -r "$module"/rootfs/etc/nginx/{lua,template,nginx.conf} /etc/nginx
cp "$program" /etc/ingress-controller/controller
cp "$KUBECONFIG" /etc/ingress-controller/kubeconfig
mount -t tmpfs tmpfs /tmp
mkdir /tmp/nginx

# The status server takes over the stream port, to which the controller must be able to connect.
sed -i -e '/^stream {/,/^}/d' -e '/^ *http2 on;/d' \
  -e 's|listen 127.0.0.1:{{ .StatusPort }};|& listen 127.0.0.1:{{ .StreamPort }};|' /etc/nginx/template/nginx.tmpl
main='user root;'
for name in ndk_http ngx_http_lua ngx_http_headers_more_filter ngx_http_set_misc; do
  main+=" load_module /usr/lib/nginx/modules/${name}_module.so;"
done
sed -i "1i $main" /etc/nginx/template/nginx.tmpl /etc/nginx/nginx.conf

mkdir -p /etc/nginx/lua/resty/dns
for library in chash cookie dns/resolver global_throttle http ipmatcher lock; do
  echo 'return { new = function() return {} end }' >"/etc/nginx/lua/resty/$library.lua"
done
cat >/etc/nginx/lua/resty/roundrobin.lua <<'LUA'
-- Always selects the same endpoint.
local Balancer = {}
function Balancer:new(nodes) return setmetatable({ nodes = nodes }, { __index = self }) end
function Balancer:reinit(nodes) self.nodes = nodes end
function Balancer:find() return (next(self.nodes)) end
return Balancer
LUA

NGINX_BINARY=$(command -v nginx) exec /etc/ingress-controller/controller --kubeconfig=/etc/ingress-controller/kubeconfig "$@"
