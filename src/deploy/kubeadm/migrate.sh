#!/usr/bin/env bash
# Migrates a kubeadm control plane from etcd to Keelson, and back. Written by Keelson @VERSION@.
# The manual: "Migrate a kubeadm cluster", on the page "Kubernetes".
#
# The steps keep one rule: no kubelet may face a running API server that has no store. Each call to such an API server
# blocks the kubelet for 34 seconds, so it does not start the pod that would provide the store.
set -euo pipefail
umask 077
# Without a trap, bash ignores Ctrl-C if the current program exits normally, because it has just finished or handles the signal.
trap 'trap - INT; kill -s INT $$' INT

usage() {
  cat << END
Usage: $0 [STEP]

Without a step, prints the state of this node and what to run next. Run it as root on the control plane nodes.
A step is complete when it prints OK. If it fails or is interrupted, run it again.

Migrate:
  prepare IMAGE      on each node            check the node; IMAGE is Keelson's drop-in etcd image
  start              on all nodes at once    start Keelson alongside etcd
  copy               on one node             copy the data, and keep copying until you press Enter
  cut-over           on all nodes at once    switch the API server to Keelson, and stop etcd
  move-ports         on one node at a time   move Keelson to etcd's ports
  finish             on one node             check kubeadm's configuration

Undo a step:
  cancel             on each node            stop Keelson, before the cut-over
  undo-move-ports    on one node at a time   return Keelson to the temporary ports
  roll-back abandon  on each node            stay with Keelson, before a rollback has restored the data

Roll back to etcd:
  roll-back stop     on each node            stop the API server
  roll-back save     on one node             save a snapshot of Keelson
  roll-back restore  on all nodes at once    start etcd with the current data

A control plane with a single node does not need start, copy, move-ports or roll-back save.
END
}

# --- Paths and addresses ----------------------------------------------------------------------------------------------

manifests=/etc/kubernetes/manifests
pki=/etc/kubernetes/pki/etcd
tls=(--cacert "$pki/ca.crt" --cert "$pki/healthcheck-client.crt" --key "$pki/healthcheck-client.key")
keelson_data=/var/lib/keelson
snapshot=/var/lib/keelson-rollback.db
restored_data=/var/lib/keelson-rollback

# The pod "etcd" has the ports 2379 (clients), 2380 (peers) and 2381 (health), whichever program runs in it.
# The temporary pod "keelson" has 12379, 12380 and 12381.
etcd_pod=http://127.0.0.1:2381
temporary_pod=http://127.0.0.1:12381
api_server=https://127.0.0.1:6443

# These files and the installed manifests are the whole state of a node. A later release's script must read them too.
#   image                Keelson's image
#   members              etcd's members, as NAME=PEER-URL
#   etcd-original.yaml   the manifest of etcd, which a rollback installs
#   etcd-final.yaml      the manifest of Keelson as the pod "etcd"
#   keelson.yaml         the manifest of the temporary pod
#   etcd.yaml            a removed manifest; it exists from the cut-over on
#   kube-apiserver.yaml  the API server's manifest, while a step has stopped it
#   canceling            "cancel" has started
#   rolling-back         "roll-back stop" has started
#   temporary-ports      "roll-back restore" found Keelson on the temporary ports
#   rolled-back          etcd's data directory has the current data; with several nodes, the snapshot's revision
state=/etc/kubernetes/keelson

# --- Messages, files and waits ----------------------------------------------------------------------------------------

fail() {
  echo "ERROR: $*" >&2
  exit 1
}

succeed() {
  echo "OK: $*"
  print_status
  exit 0
}

# Usage: wait_until WHAT ADVICE COMMAND...
wait_until() {
  local what=$1 advice=$2 since=$SECONDS next_advice=60
  shift 2
  echo "Waiting for $what"
  until "$@"; do
    if ((SECONDS - since >= next_advice)); then
      echo "Still waiting for $what, after $((SECONDS - since)) s. $advice"
      next_advice=$((next_advice + 300))
    fi
    sleep "${poll_seconds:-0.5}"
  done
}

# Usage: save_output FILE COMMAND...
# The file is replaced completely or not at all, also if the node loses power.
save_output() {
  local file=$1 partial=$state/partial.$$
  shift
  "$@" > "$partial"
  sync "$partial"
  mv "$partial" "$file"
  sync "${file%/*}"
}

mark() { save_output "$state/$1" true; }

# The rename makes an interrupted deletion harmless.
delete_state() {
  rm -rf "$state.deleted"
  mv "$state" "$state.deleted"
  sync "${state%/*}"
  rm -rf "$state.deleted"
}

# Step "copy" runs beside the others, so it has a lock of its own. Each lock file names its holder.
step_lock=/run/keelson-migrate.lock
copy_lock=/run/keelson-migrate-copy.lock

take_lock() {
  local descriptor
  exec {descriptor}>> "$1"
  flock --wait 2 "$descriptor" || fail "step \"$(cat "$1")\" is still running on this node: let it finish, or press Ctrl-C there"
  echo "$step" > "$1"
}

is_locked() { [ -e "$1" ] && ! flock --nonblock "$1" true; }

# --- What the files say -----------------------------------------------------------------------------------------------

flag_in() { sed -n "s/^ *- --$2=//p" "$1"; }
image_in() { sed -n 's/^[ -]*image: //p' "$1"; }
etcd_flag() { flag_in "$state/etcd-original.yaml" "$1"; }
is_installed() { [ -e "$manifests/$1.yaml" ]; }
has_store() { is_installed etcd || is_installed keelson; }
is_single_node() { [ -e "$state/members" ] && [ "$(wc -l < "$state/members")" = 1 ]; }
has_cut_over() { [ -e "$state/etcd.yaml" ]; }
member_urls() { sed "s/.*=//; s/:2380\$/:$1/" "$state/members"; }
revision_in() { keelson snapshot status --skip-hash-check "$1" | awk '$1 == "revision" { print $2 }'; }

# Usage: stores_data_in MANIFEST DIRECTORY
stores_data_in() { [ "$(flag_in "$1" data-dir)" = "$2" ] && grep -q "^ *path: $2\$" "$1"; }

etcd_is_back() {
  has_cut_over && is_installed etcd && [ "$(image_in "$manifests/etcd.yaml")" = "$(image_in "$state/etcd-original.yaml")" ]
}

current_stage() {
  if [ ! -s "$state/members" ]; then
    echo none
  elif [ -e "$state/canceling" ]; then
    echo canceling
  elif [ -e "$state/rolled-back" ]; then
    echo restored
  elif [ -e "$state/rolling-back" ]; then
    echo rolling-back
  elif ! has_cut_over; then
    if is_single_node || [ ! -e "$state/etcd-final.yaml" ]; then echo prepared; else echo started; fi
  elif etcd_is_back || { is_installed etcd && is_etcd "$etcd_pod"; }; then
    echo replaced-by-etcd
  elif ! is_installed kube-apiserver; then
    if is_single_node; then echo rolling-back; else echo moving-ports; fi
  elif is_installed keelson || ! is_installed etcd; then
    echo cut-over
  else
    echo migrated
  fi
}

is_stage() { [[ " $* " = *" $(current_stage) "* ]]; }

require_stage() {
  is_stage "$@" || refuse_step
}

refuse_step() {
  echo "ERROR: step \"$step\" cannot run now. Nothing was changed." >&2
  print_status >&2
  exit 1
}

# --- What the programs say --------------------------------------------------------------------------------------------

passes() { curl --silent --fail --noproxy '*' --insecure --max-time 2 --output /dev/null "$@"; }

has_metric() {
  local metrics
  metrics=$(curl --silent --fail --noproxy '*' --max-time 5 "${tls[@]}" "$1/metrics") && grep -q "^$2" <<< "$metrics"
}

is_etcd() { has_metric "$1" etcd_server_go_version; }
is_keelson() { has_metric "$1" keelson_build_info; }
etcd_is_ready() { passes "$1/readyz" && is_etcd "$1"; }
keelson_is_ready() { passes "$1/readyz" && is_keelson "$1"; }
keelson_is_live() { passes "$1/livez" && is_keelson "$1"; }

# Where this node's Keelson listens now.
keelson_pod() { if is_installed keelson; then echo "$temporary_pod"; else echo "$etcd_pod"; fi; }
keelson_endpoint() { if is_installed keelson; then echo https://127.0.0.1:12379; else echo https://127.0.0.1:2379; fi; }
ask_keelson() { keelson "$@" --endpoints "$(keelson_endpoint)" "${tls[@]}"; }
ask_etcd() { keelson "$@" --endpoints "$(etcd_flag advertise-client-urls)" "${tls[@]}"; }

keelson_member_names() { ask_keelson ctl member list --consistency s | awk -F', ' '{ print $3 }' | sort; }
keelson_has_data() { [ -n "$(ask_keelson ctl get /registry/namespaces/default --keys-only 2> /dev/null)" ]; }

# An API server that has run has written its own lease. Comparing revisions would be too strict, because leases expire.
keelson_key_newer_than() {
  ask_keelson ctl get '' --prefix --keys-only --limit 1 --min-mod-rev $(($1 + 1)) --consistency s --command-timeout 5m
}

etcd_accepts_writes() {
  local url
  for url in $(member_urls 2379); do
    if is_etcd "$url" && passes "${tls[@]}" "$url/health"; then return; fi
  done
  false
}

# "keelson migrate" freezes etcd, which fails its /health. Keelson's /health fails from the start of the copy until
# both have the same data.
keelson_has_taken_over() { passes "$temporary_pod/health" && ! passes "$etcd_pod/health"; }

# Asks all members, because the /health of this node's etcd also fails if it is down.
was_canceled_elsewhere() { keelson_has_data && passes "$temporary_pod/health" && etcd_accepts_writes; }

ask_api_server() {
  kubectl --kubeconfig /etc/kubernetes/admin.conf --server "$api_server" --tls-server-name kubernetes \
    --request-timeout 5s "$@" 2> /dev/null
}

api_server_reads() { ask_api_server get namespace default > /dev/null; }

# --- Pods -------------------------------------------------------------------------------------------------------------

require_image() {
  if crictl inspecti "$1" &> /dev/null; then return; fi
  echo "Pulling $1"
  crictl pull "$1" > /dev/null || fail "cannot pull $1: check its name, or load it into this node's container runtime"
}

# Usage: start_pod POD MANIFEST
start_pod() { save_output "$manifests/$1.yaml" cat "$state/$2"; }

stop_containers() {
  local ids id
  ids=$(crictl ps --quiet --label io.kubernetes.pod.namespace=kube-system --name "^$1\$") || return
  for id in $ids; do crictl stop --timeout 0 "$id" > /dev/null || return; done
}

stop_pod() {
  if is_installed "$1"; then mv "$manifests/$1.yaml" "$state/"; fi
  sync "$manifests"
  # crictl can fail if the kubelet stops the container at the same time.
  stop_containers "$1" || { sleep 1 && stop_containers "$1"; }
}

resume_kubelet() {
  accept_kubelet
  systemctl start kubelet
}

# Stopping the kubelet aborts the containers that it is starting. Their cleanup would delay the next kubelet.
stop_kubelet() {
  trap resume_kubelet EXIT
  echo "Stopping the kubelet, and waiting 5 seconds for the cleanup of its containers"
  systemctl stop kubelet
  sleep 5
}

# While the kubelet runs, crictl can miss a container that is just starting, which would then keep its ports and files.
stop_pods_even_if_starting() {
  local pod
  stop_kubelet
  for pod; do stop_pod "$pod"; done
  systemctl start kubelet
}

# A running kubelet would wait for the cleanup of the previous pod of this name.
replace_etcd_pod() {
  start_pod etcd "$1"
  systemctl restart kubelet
}

# An upgrade or the operator may have changed Keelson's manifest. It must return as it is now.
save_keelson_manifest() {
  if has_cut_over && is_installed etcd && ! etcd_is_back; then
    save_output "$state/etcd-final.yaml" cat "$manifests/etcd.yaml"
  fi
}

# An interrupted step can leave a node without any store. Keelson returns to the ports that it had: the members would not
# find each other if all changed their ports at once.
start_keelson_if_stopped() {
  if has_store; then
    systemctl start kubelet
  else
    stop_pods_even_if_starting etcd keelson
    remove_redirect
    if [ -e "$state/temporary-ports" ]; then start_temporary_pod; else replace_etcd_pod etcd-final.yaml; fi
  fi
}

log_advice() { echo "Check the kubelet's log, and that of the pod: crictl logs \$(crictl ps -aq --latest --name '^$1\$')"; }

# Usage: wait_for_keelson [ADVICE]
wait_for_keelson() {
  local pod=etcd advice=${1:-}
  if is_installed keelson; then pod=keelson; fi
  is_single_node || advice+=" A majority of the nodes must run Keelson, and reach each other on port 2380 or 12380."
  wait_until "Keelson to be ready" "${advice# } $(log_advice $pod)" keelson_is_ready "$(keelson_pod)"
}

install_api_server() {
  resume_kubelet
  is_installed kube-apiserver || mv "$state/kube-apiserver.yaml" "$manifests/"
  sync "$manifests"
}

start_api_server() {
  install_api_server
  wait_until "the API server to be ready" \
    "If it has failed before, the kubelet delays its start by up to five minutes. $(log_advice kube-apiserver)" \
    passes "$api_server/readyz"
}

# --- Firewall rules, which a reboot removes ---------------------------------------------------------------------------

# Gives the running API server the running Keelson, so that no pod has to start at the cut-over.
redirect=(OUTPUT -t nat -p tcp -d 127.0.0.1 --dport 2379 -j REDIRECT --to-ports 12379)

has_redirect() { iptables -w -C "${redirect[@]}" 2> /dev/null; }
add_redirect() { has_redirect || iptables -w -I "${redirect[@]}"; }
remove_redirect() { while has_redirect; do iptables -w -D "${redirect[@]}"; done; }

# A single node has no other API server. A rejected connection does not block its kubelet.
reject_chain=KEELSON-MIGRATE
reject=(OUTPUT -j "$reject_chain")
reject_of_0_7_0=(OUTPUT -p tcp --dport 6443 -j REJECT --reject-with tcp-reset)

# Matches only the address that the kubelet uses, which may be a load balancer's. Has no effect until reject_kubelet.
create_reject_chain() {
  local server
  server=$(sed -n 's|^ *server: https://\([^/]*\).*|\1|p' /etc/kubernetes/kubelet.conf)
  [[ $server = *:* ]] || server+=:443
  iptables -w -N "$reject_chain"
  iptables -w -A "$reject_chain" -p tcp -d "${server%:*}" --dport "${server##*:}" -j REJECT --reject-with tcp-reset ||
    fail "the server in /etc/kubernetes/kubelet.conf, $server, must have an IPv4 address"
}

reject_kubelet() { iptables -w -I "${reject[@]}"; }
kubelet_is_rejected() { iptables -w -C "${reject[@]}" 2> /dev/null || iptables -w -C "${reject_of_0_7_0[@]}" 2> /dev/null; }

accept_kubelet() {
  while iptables -w -D "${reject[@]}" 2> /dev/null; do :; done
  while iptables -w -D "${reject_of_0_7_0[@]}" 2> /dev/null; do :; done
  if iptables -w -F "$reject_chain" 2> /dev/null; then iptables -w -X "$reject_chain"; fi
}

# --- Migration --------------------------------------------------------------------------------------------------------

# Checks what the other steps assume, and saves etcd's manifest and members.
inspect_node() {
  local flag members
  for flag in secure-port=6443 etcd-servers=https://127.0.0.1:2379; do
    grep -q -e "--$flag\$" "$manifests/kube-apiserver.yaml" ||
      fail "the API server does not have --$flag: adapt this script to its address"
  done
  [ -z "$(flag_in "$manifests/etcd.yaml" wal-dir)" ] || fail "etcd has --wal-dir: adapt this script to move that directory too"
  stores_data_in "$manifests/etcd.yaml" "$(flag_in "$manifests/etcd.yaml" data-dir)" ||
    fail "etcd's --data-dir is not the path of a hostPath volume: adapt this script to its volumes"
  etcd_is_ready "$etcd_pod" || fail "$etcd_pod/readyz fails: etcd must be ready, and have version 3.5.11 or later"
  passes "$api_server/readyz" || fail "$api_server/readyz fails: the API server must be ready"
  mkdir -p "$state"
  save_output "$state/etcd-original.yaml" cat "$manifests/etcd.yaml"
  members=$(ask_etcd ctl member list | awk -F', ' '{ print $3 "=" $4 }')
  [ "$(wc -l <<< "$members")" != 2 ] || fail "etcd has two members, so it cannot spare one: join a third node first"
  save_output "$state/members" echo "$members"
}

write_final_manifest() {
  local image data_dir=$keelson_data
  image=$(cat "$state/image")
  # A single member imports etcd's data directory in place.
  if is_single_node; then data_dir=$(etcd_flag data-dir); fi
  save_output "$state/etcd-final.yaml" sed -e "s|image: .*|image: $image|" \
    -e "s|\([= ]\)$(etcd_flag data-dir)\$|\1$data_dir|" "$state/etcd-original.yaml"
}

start_temporary_pod() {
  save_output "$state/keelson.yaml" sed \
    -e "s|--initial-cluster=.*|--initial-cluster=$(paste -sd, "$state/members")|" \
    -e '/--initial-cluster-state=/d' \
    -e 's/\([: ]\)\(2379\|2380\|2381\)\b/\11\2/g' \
    -e 's/ \(name\|component\): etcd$/ \1: keelson/' "$state/etcd-final.yaml"
  start_pod keelson keelson.yaml
}

skip_on_single_node() {
  if is_single_node; then succeed "a single node does not need this step"; fi
}

require_not_canceled() {
  ! was_canceled_elsewhere || fail "etcd accepts writes again, so Keelson's copy is outdated: run \"cancel\" on each node"
}

require_safe_to_stop() {
  ask_keelson status --safe-to-stop "$(etcd_flag name)" ||
    fail "the cluster cannot spare this member now: run this step again when all others are healthy"
}

step_prepare() {
  local image=$1
  require_stage none prepared
  ! is_keelson "$etcd_pod" || fail "this node already uses Keelson"
  is_installed etcd || fail "$manifests/etcd.yaml does not exist: this script migrates only kubeadm's local etcd"
  [ "$image" != "$(image_in "$manifests/etcd.yaml")" ] || fail "$image is the image of etcd: pass Keelson's drop-in image"
  require_image "$image"
  mkdir -p "$state"
  save_output "$state/image" echo "$image"
  inspect_node
  succeed "etcd has $(wc -l < "$state/members") member(s)"
}

step_start() {
  require_stage prepared started
  # The cluster may have changed since "prepare". A node that missed the cut-over cannot ask its etcd any more.
  if is_stage prepared && passes "$etcd_pod/readyz"; then inspect_node; fi
  skip_on_single_node
  if is_stage prepared; then
    [ ! -e "$keelson_data/log" ] || fail "$keelson_data has the data of an earlier migration: keep a copy, and empty it"
    install -d -m 700 "$keelson_data"
    write_final_manifest
  fi
  start_temporary_pod
  wait_for_keelson "Run this step on all nodes. To change a flag, edit $state/etcd-final.yaml, and run it again."
  succeed "Keelson is running on the temporary ports"
}

step_copy() {
  local etcd_url
  if is_single_node; then require_stage prepared; else require_stage started; fi
  skip_on_single_node
  wait_for_keelson "Run \"start\" on all nodes first."
  require_not_canceled
  if keelson_has_data && keelson_has_taken_over; then succeed "Keelson has already taken over the data"; fi
  # The copy hashes the whole store. On the leader, that would delay all writes.
  has_metric "$etcd_pod" 'etcd_server_is_leader 0$' || fail "run this step on a node whose etcd is a follower"
  etcd_url=$(etcd_flag advertise-client-urls)
  echo "Leave this step running. Press Enter only when \"$0 cut-over\" is waiting on all nodes."
  # The installed executable may be older than this script. Up to 0.8.0, it freezes only on request.
  keelson migrate --from "$etcd_url" --to "${etcd_url%:2379}:12379" "${tls[@]}" --freeze-source
  succeed "Keelson has taken over the data"
}

step_cut_over() {
  if is_single_node; then cut_over_single_node; else cut_over_one_of_several; fi
}

cut_over_one_of_several() {
  require_stage started cut-over
  is_installed keelson || fail "Keelson is not running on the temporary ports: run \"start\" first"
  wait_for_keelson
  keelson_has_data || fail "Keelson has no data: run \"copy\" first"
  require_not_canceled
  if ! has_cut_over && ! cmp -s "$manifests/etcd.yaml" "$state/etcd-original.yaml"; then
    echo "etcd's manifest has changed since \"start\", so $state/etcd-final.yaml is generated again." \
      "If you have edited that file, repeat your edits before \"move-ports\"."
    save_output "$state/etcd-original.yaml" cat "$manifests/etcd.yaml"
    write_final_manifest
  fi
  poll_seconds=0.1 wait_until "the cut-over" \
    "When all nodes are waiting here, press Enter in the terminal of \"copy\". If that step has exited, run it again." \
    keelson_has_taken_over
  add_redirect
  # Without its manifest, etcd cannot serve stale data after a reboot has removed the redirect.
  stop_pod etcd
  start_api_server
  wait_until "the API server to read from Keelson" "$(log_advice kube-apiserver)" api_server_reads
  succeed "this API server uses Keelson"
}

cut_over_single_node() {
  require_stage prepared cut-over migrated
  if is_stage prepared; then
    accept_kubelet
    inspect_node
    is_single_node || fail "etcd has more members than at \"prepare\": run \"prepare\" on each node, and then \"start\""
    write_final_manifest
  fi
  if ! is_stage migrated; then
    accept_kubelet
    create_reject_chain
    stop_kubelet
    reject_kubelet
    stop_pod etcd
    start_pod etcd etcd-final.yaml
  fi
  systemctl start kubelet
  wait_for_keelson "It first imports etcd's data, which needs space for a second copy. To give up, run \"roll-back stop\"."
  start_api_server
  succeed "Keelson runs as the etcd pod"
}

step_move_ports() {
  if is_single_node; then require_stage migrated; else require_stage cut-over moving-ports migrated; fi
  skip_on_single_node
  if is_installed keelson; then
    wait_for_keelson
    require_safe_to_stop
  fi
  if is_installed keelson || ! is_installed etcd; then
    stop_pod kube-apiserver
    stop_pod keelson
    remove_redirect
    start_pod etcd etcd-final.yaml
  fi
  wait_for_keelson "To return to the temporary ports, press Ctrl-C, and run \"undo-move-ports\"."
  start_api_server
  succeed "Keelson runs as the etcd pod"
}

step_undo_move_ports() {
  require_stage cut-over moving-ports migrated
  ! is_single_node || fail "a single node has no temporary ports: to return to etcd, run \"roll-back stop\""
  if ! is_installed keelson; then
    if keelson_is_ready "$etcd_pod"; then require_safe_to_stop; fi
    save_keelson_manifest
    stop_pod kube-apiserver
    stop_pod etcd
    start_temporary_pod
  fi
  wait_for_keelson
  add_redirect
  start_api_server
  succeed "Keelson runs on the temporary ports"
}

# --- kubeadm's configuration, from which "kubeadm upgrade" and "kubeadm join" write the manifest of the etcd pod -------

read_configuration() {
  configuration=$(ask_api_server -n kube-system get configmap kubeadm-config -o 'jsonpath={.data.ClusterConfiguration}')
}

configured_field() { sed -n "/^etcd:/,/^[^ #]/s/^  *$1: *//p" <<< "$configuration" | tr -d "\"'"; }

configured_image() {
  local file
  file=$(mktemp)
  echo "$configuration" > "$file"
  kubeadm config images list --config "$file" 2> /dev/null | grep '/etcd:' || true
  rm "$file"
}

data_dir_is_configured() { [ "$(configured_field dataDir)" = "$(flag_in "$manifests/etcd.yaml" data-dir)" ]; }
image_is_configured() { [ "$(configured_image)" = "$(image_in "$manifests/etcd.yaml")" ]; }

# Without an imageTag, kubeadm chooses the version of etcd itself.
configuration_fits_etcd() { data_dir_is_configured && { [ -z "$(configured_field imageTag)" ] || image_is_configured; }; }

print_configuration_advice() {
  local image
  image=$(image_in "$manifests/etcd.yaml")
  cat << END
Run "kubectl -n kube-system edit configmap kubeadm-config", and set these fields in ClusterConfiguration:

    etcd:
      local:
        dataDir: $(flag_in "$manifests/etcd.yaml" data-dir)
        imageRepository: ${image%/etcd:*}
        imageTag: ${image##*/etcd:}

END
}

# kubeadm finds the members through these pods.
is_published() {
  [ "$(ask_api_server -n kube-system get pod "etcd-$1" -o 'jsonpath={.spec.containers[0].image}')" = \
    "$(image_in "$manifests/etcd.yaml")" ]
}

migration_is_complete() {
  local names name
  read_configuration && data_dir_is_configured && image_is_configured && names=$(keelson_member_names) || return
  for name in $names; do is_published "$name" || return; done
}

step_finish() {
  local names name
  require_stage migrated
  wait_for_keelson
  wait_until "kubeadm's configuration" "Check that this works: kubectl -n kube-system get configmap kubeadm-config" \
    read_configuration
  if ! data_dir_is_configured || ! image_is_configured; then
    print_configuration_advice >&2
    fail "kubeadm's configuration has the image \"$(configured_image)\" and the dataDir \"$(configured_field dataDir)\":" \
      "edit it as shown, and run this step again"
  fi
  names=$(keelson_member_names)
  for name in $names; do
    poll_seconds=2 wait_until "the pod etcd-$name to have Keelson's image" \
      "A kubelet can take a minute to publish it. Run \"$0\" on $name to see whether it has completed its steps." \
      is_published "$name"
  done
  succeed "the migration is complete"
}

# --- Canceling and rolling back ---------------------------------------------------------------------------------------

# Both delete the state when they are complete.
succeed_if_back_on_etcd() {
  if is_stage none && etcd_is_ready "$etcd_pod"; then succeed "this node uses etcd"; fi
}

require_no_writes_after_copy() {
  local revision newer
  revision=$(ask_etcd ctl get / --consistency s --write-out fields | awk '$1 == "\"Revision\"" { print $3 }')
  newer=$(keelson_key_newer_than "$revision")
  [ -z "$newer" ] || fail "Keelson has writes that etcd lacks: continue the migration, or roll it back"
}

step_cancel() {
  local url
  take_lock "$copy_lock"
  succeed_if_back_on_etcd
  require_stage prepared started canceling
  for url in $(member_urls 2379); do
    is_etcd "$url" || fail "etcd is not running at $url, so Keelson may have newer data." \
      "If that node has run \"cut-over\", do not start etcd: continue the migration, or roll it back." \
      "Otherwise, run this step again when that node is up"
  done
  if is_stage started && keelson_is_live "$temporary_pod" && ! etcd_accepts_writes; then require_no_writes_after_copy; fi
  mark canceling
  resume_kubelet
  if ! is_single_node && [ -e "$state/etcd-final.yaml" ]; then
    ask_etcd ctl alarm disarm
    remove_redirect
    stop_pods_even_if_starting keelson
    # A Keelson that does not respond may have writes that etcd lacks, so its data is never deleted here.
    echo "Keelson's data remains in $keelson_data. Empty that directory before another migration."
  fi
  wait_until "etcd to be ready" \
    "If it is frozen, run \"cancel\" on a node that has run \"start\". $(log_advice etcd)" etcd_is_ready "$etcd_pod"
  start_api_server
  delete_state
  succeed "the migration is canceled"
}

require_same_members() {
  local names
  names=$(keelson_member_names)
  [ "$names" = "$(cut -d= -f1 "$state/members" | sort)" ] || fail_for_changed_members
}

fail_for_changed_members() {
  fail "a node has joined or left since the migration: follow \"Migrate back to etcd\" in the manual instead." \
    "If the API server is stopped, run \"roll-back abandon\""
}

require_quota_for() {
  local quota size
  quota=$(etcd_flag quota-backend-bytes)
  size=$(stat -c %s "$1/member/snap/db")
  [ "$size" -lt "${quota:-2147483648}" ] ||
    fail "the data exceeds etcd's quota: set --quota-backend-bytes well above $size in $state/etcd-original.yaml"
}

# Keelson puts this file into its data directory, to keep etcd from starting there.
require_separate_data_directory() {
  [ ! -e "$(etcd_flag data-dir)/proxy" ] ||
    fail "Keelson uses etcd's directory $(etcd_flag data-dir): put another path into $state/etcd-original.yaml," \
      "for --data-dir and its volume"
}

# A single node converts the data in place.
require_same_data_directory() {
  stores_data_in "$1" "$(etcd_flag data-dir)" ||
    fail "Keelson's data is no longer in $(etcd_flag data-dir): use its new path for --data-dir, mountPath and hostPath," \
      "in both $1 and $state/etcd-original.yaml"
}

mark_restored() {
  if [ -e "$state/rolled-back" ]; then return; fi
  if is_single_node; then mark rolled-back; else save_output "$state/rolled-back" revision_in "$snapshot"; fi
}

# Returns to Keelson if etcd has never had a quorum here, for example because the nodes restored different snapshots.
# A write that etcd has acknowledged is on a majority of the nodes, so Keelson cannot get a quorum after one.
undo_restore() {
  local restored_revision
  if is_single_node || is_installed kube-apiserver; then refuse_step; fi
  restored_revision=$(cat "$state/rolled-back")
  stop_pods_even_if_starting etcd
  if [ "$(revision_in "$(etcd_flag data-dir)/member/snap/db")" != "$restored_revision" ]; then
    replace_etcd_pod etcd-original.yaml
    fail "etcd may have accepted writes since the restore: complete the rollback with \"roll-back restore\""
  fi
  mark rolling-back
  rm "$state/rolled-back"
}

step_roll_back_stop() {
  # While its etcd is healthy, a node has either not cut over yet, or has already returned.
  if is_etcd "$etcd_pod" && passes "$etcd_pod/health"; then
    require_stage cut-over moving-ports migrated
  else
    require_stage started cut-over moving-ports migrated rolling-back restored
  fi
  if is_stage restored; then undo_restore; fi
  # These checks come first, so that a refusal causes no outage.
  if is_single_node && is_installed etcd; then require_same_data_directory "$manifests/etcd.yaml"; fi
  is_single_node || require_separate_data_directory
  if keelson_is_live "$(keelson_pod)"; then require_same_members; fi
  require_image "$(image_in "$state/etcd-original.yaml")"
  mark rolling-back
  rm -f "$snapshot"
  stop_pod kube-apiserver
  # The snapshot needs a quorum of Keelson.
  if ! is_single_node && ! has_store; then start_keelson_if_stopped; fi
  succeed "the API server is stopped"
}

require_stopped_api_server() {
  require_stage rolling-back
  ! is_installed kube-apiserver || fail "the API server is not stopped: run \"roll-back stop\" first"
}

step_roll_back_save() {
  local url
  require_stopped_api_server
  skip_on_single_node
  has_cut_over || fail "run this step on a node that has completed \"cut-over\". If none has, run \"roll-back abandon\" on each node"
  for url in $(member_urls 6443); do
    ! curl --silent --noproxy '*' --insecure --max-time 5 --output /dev/null "$url" ||
      fail "the API server at $url is still running: run \"roll-back stop\" on that node first"
  done
  start_keelson_if_stopped
  wait_for_keelson "You can also run this step on another node."
  require_same_members
  ask_keelson ctl endpoint health
  rm -f "$snapshot"
  ask_keelson snapshot save "$snapshot"
  succeed "the snapshot is saved"
}

can_check_snapshot() { keelson_is_live "$(keelson_pod)" || etcd_accepts_writes; }

# Each acknowledged write is on a majority of the nodes, and etcd needs a majority too. So if the snapshot lacks a write,
# etcd cannot start, as long as each node of its first majority has asked its own Keelson. Later nodes need not ask:
# etcd rejects a member that has restored another snapshot.
require_current_snapshot() {
  local revision newer
  start_keelson_if_stopped
  wait_until "this node's Keelson to respond, or for etcd to run on the other nodes" \
    "Run this step on the other nodes too. If it waits there as well, start Keelson on a majority of the nodes." \
    can_check_snapshot
  if ! keelson_is_live "$(keelson_pod)" && etcd_accepts_writes; then return; fi
  revision=$(revision_in "$snapshot")
  newer=$(keelson_key_newer_than "$revision")
  [ -z "$newer" ] || fail "the snapshot lacks later writes: start again with \"roll-back stop\" on each node"
}

restore_snapshot() {
  [ -e "$snapshot" ] || fail "$snapshot does not exist: copy it from the node on which you ran \"roll-back save\""
  echo "Converting the snapshot for etcd"
  rm -rf "$restored_data"
  # The snapshot has every write, so no revision is reused. "undo_restore" also relies on an unchanged revision.
  keelson snapshot restore "$snapshot" --bump-revision 0 --data-dir "$restored_data" --name "$(etcd_flag name)" \
    --initial-cluster "$(paste -sd, "$state/members")" \
    --initial-advertise-peer-urls "$(etcd_flag initial-advertise-peer-urls)"
  keelson migrate --to-etcd --data-dir "$restored_data"
  require_quota_for "$restored_data"
  require_current_snapshot
  if is_installed keelson; then mark temporary-ports; fi
  stop_pods_even_if_starting etcd keelson
  remove_redirect
  mkdir -p "$(etcd_flag data-dir)"
  mv --backup=numbered -T "$restored_data/member" "$(etcd_flag data-dir)/member"
  sync
}

convert_data_directory() {
  local data_dir report
  data_dir=$(etcd_flag data-dir)
  require_same_data_directory "$state/etcd-final.yaml"
  stop_pods_even_if_starting kube-apiserver etcd
  # Keelson creates this file when it imports the directory.
  if [ -e "$data_dir/proxy" ]; then
    # The directory lists the members even if Keelson cannot start. Any warning makes the doctor exit with an error.
    report=$(keelson doctor --data-dir "$data_dir" --write-out json) || true
    [[ $report = *'"findings"'* ]] || fail "cannot read the members in $data_dir: fix the error above"
    [[ $report != *"voting members"* && $report != *"was removed"* ]] || fail_for_changed_members
    echo "Converting the data for etcd"
    keelson migrate --to-etcd --data-dir "$data_dir"
  fi
  require_quota_for "$data_dir"
}

step_roll_back_restore() {
  local advice=""
  succeed_if_back_on_etcd
  if ! is_stage restored; then
    require_stopped_api_server
    save_keelson_manifest
    if is_single_node; then convert_data_directory; else restore_snapshot; fi
  fi
  mark_restored
  is_single_node || advice="Run this step on all nodes. If they have restored different snapshots, or to stay \
with Keelson, press Ctrl-C, and run \"roll-back stop\" on each node that is waiting. "
  replace_etcd_pod etcd-original.yaml
  wait_until "etcd to be ready" "$advice$(log_advice etcd)" etcd_is_ready "$etcd_pod"
  start_api_server
  rm -rf "$restored_data"
  delete_state
  succeed "this node uses etcd"
}

step_roll_back_abandon() {
  require_stage rolling-back moving-ports cut-over migrated
  start_keelson_if_stopped
  wait_for_keelson "If a majority of the nodes has restored the snapshot, you must complete the rollback."
  if has_cut_over && is_installed keelson; then add_redirect; fi
  # A node that has missed the cut-over has no store for its API server until it completes that step.
  if has_cut_over; then start_api_server; else install_api_server; fi
  rm -rf "$restored_data" "$snapshot"
  rm -f "$state/temporary-ports" "$state/rolling-back"
  succeed "the rollback is abandoned on this node"
}

# --- Status -----------------------------------------------------------------------------------------------------------

# Usage: next WHERE STEP
next() { echo "Next, $1: $0 $2"; }

node_is_serving() {
  keelson_is_ready "$(keelson_pod)" && passes "$api_server/readyz" &&
    systemctl is-active kubelet > /dev/null && ! kubelet_is_rejected
}

print_status_without_migration() {
  if is_keelson "$etcd_pod"; then
    echo "This node uses Keelson, and has no files of a migration. There is nothing to run."
  elif ! is_etcd "$etcd_pod"; then
    echo "No migration has started on this node, and no store responds at $etcd_pod."
    next "when etcd runs, on each node" "prepare IMAGE"
  elif ! read_configuration; then
    echo "This node uses etcd. Its API server does not respond, so kubeadm's configuration was not checked."
    next "when the API server runs, on this node" ""
  elif ! configuration_fits_etcd; then
    echo "This node uses etcd, but \"kubeadm upgrade\" would give it another image or data directory."
    print_configuration_advice
    echo "To let kubeadm choose the version of etcd, remove imageRepository and imageTag instead."
  else
    echo "This node uses etcd, and no migration is in progress on it."
    next "to migrate, on each node" "prepare IMAGE"
  fi
}

print_status_before_cut_over() {
  if ! keelson_is_ready "$temporary_pod"; then
    echo "This node uses etcd. Keelson is not ready on the temporary ports."
    next "on all nodes at once" start
  elif ! keelson_has_data; then
    echo "This node uses etcd. Keelson runs on the temporary ports, and has no copy of the data yet."
    next "when all nodes have completed \"start\", on one node whose etcd is a follower" copy
  elif was_canceled_elsewhere; then
    echo "This node uses etcd, which accepts writes again. Keelson's copy is outdated."
    next "on each node" cancel
  elif keelson_has_taken_over; then
    echo "Keelson has taken over the data, but this node's API server still uses the frozen etcd."
    next "now, on each node that has not completed it" cut-over
  else
    echo "This node uses etcd. Keelson has a copy of the data, which is current only while \"copy\" runs."
    is_locked "$copy_lock" || next "unless it is running on another node, on one node whose etcd is a follower" copy
    next "while \"copy\" waits for Enter, on all nodes at once" cut-over
  fi
}

print_status_after_cut_over() {
  if is_single_node && ! { is_stage migrated && node_is_serving; }; then
    echo "etcd is stopped, but Keelson, the API server or the kubelet is not ready."
    next "on this node" cut-over
  elif ! keelson_is_ready "$(keelson_pod)" && etcd_accepts_writes; then
    echo "The other nodes have rolled back to etcd. After the next step, this node needs the same $snapshot as they had."
    next "on this node" "roll-back stop"
  elif is_stage cut-over && ! { has_redirect && node_is_serving; }; then
    echo "etcd is stopped, but this node's API server does not use Keelson yet."
    next "on this node" cut-over
  elif is_stage cut-over; then
    echo "This node uses Keelson on the temporary ports."
    next "when all nodes have completed \"cut-over\", on one node at a time" move-ports
  elif ! node_is_serving; then
    echo "Keelson has the manifest of the etcd pod, but it or the API server is not ready."
    next "on this node" move-ports
  elif ! migration_is_complete; then
    echo "This node uses Keelson as its etcd pod. Another node or kubeadm's configuration is not up to date yet."
    is_single_node || next "on the nodes that have not completed it, one at a time" move-ports
    next "on one node" finish
  else
    echo "This node uses Keelson as its etcd pod, and the migration is complete. There is nothing to run."
    echo "When you no longer need the rollback, delete $state on each node, and etcd's old data:"
    if is_single_node; then echo "  $(etcd_flag data-dir)/member.etcd-*"; else echo "  $(etcd_flag data-dir)/member"; fi
  fi
}

print_status_of_rollback() {
  if is_installed kube-apiserver; then
    echo "A rollback has started, but this node's API server is not stopped."
    next "on each node" "roll-back stop"
  elif is_single_node; then
    echo "A rollback has stopped the API server."
    next "on this node" "roll-back restore"
  elif [ ! -e "$snapshot" ]; then
    echo "A rollback has stopped this node's API server. This node has no snapshot."
    next "when all nodes have completed \"roll-back stop\", on one node only" "roll-back save"
    echo "If another node has saved it already, copy $snapshot from there."
  else
    echo "A rollback has stopped this node's API server. Copy the same $snapshot to that path on all nodes."
    next "on all nodes at once" "roll-back restore"
  fi
  echo "To stay with Keelson instead, on each node: $0 roll-back abandon"
}

print_status() {
  case $(current_stage) in
    none) print_status_without_migration ;;
    prepared)
      echo "This node uses etcd, and is prepared for $(cat "$state/image")."
      if is_single_node; then next "on this node" cut-over; else next "when all are prepared, on all nodes at once" start; fi
      ;;
    started) print_status_before_cut_over ;;
    cut-over | migrated) print_status_after_cut_over ;;
    moving-ports)
      echo "This node's API server is stopped, because a step is not complete."
      next "on this node" move-ports
      echo "To return to the temporary ports instead: $0 undo-move-ports"
      ;;
    canceling)
      echo "The migration is being canceled on this node."
      next "on each node" cancel
      ;;
    rolling-back) print_status_of_rollback ;;
    restored)
      echo "A rollback has given etcd the data, but is not complete."
      next "on each node that has not completed it" "roll-back restore"
      is_single_node || echo "If etcd does not become ready, or to stay with Keelson: $0 roll-back stop"
      ;;
    replaced-by-etcd)
      echo "This node has etcd again, although $state is from a migration to Keelson."
      echo "If you have reset the node, or returned to etcd with the current data, delete that directory."
      echo "Otherwise, etcd's data is outdated: put Keelson's image and data directory back into $manifests/etcd.yaml now."
      ;;
  esac
}

# --- Main -------------------------------------------------------------------------------------------------------------

require_node() {
  local program
  [ "$EUID" = 0 ] || fail "run this script as root"
  [ -d "$manifests" ] || fail "$manifests does not exist: run this script on a control plane node of kubeadm"
  for program in keelson crictl curl iptables kubeadm kubectl systemctl flock cmp; do
    command -v "$program" > /dev/null || fail "$program is not on the PATH: install it on this node"
  done
}

usage_error() {
  echo "ERROR: $*" >&2
  echo "For the list of steps, run: $0 --help" >&2
  exit 2
}

main() {
  local lock
  step=$*
  case $step in
    "")
      require_node
      for lock in "$step_lock" "$copy_lock"; do
        if is_locked "$lock"; then echo "Step \"$(cat "$lock")\" is running on this node."; fi
      done
      print_status
      ;;
    -h | --help | help) usage ;;
    prepare | "prepare "*)
      # kubeadm can only be configured with a repository and a tag. The name goes into a manifest through sed.
      [[ $# = 2 && $2 =~ ^[A-Za-z0-9][A-Za-z0-9._:/-]*/etcd:[A-Za-z0-9._:@-]+$ ]] ||
        usage_error "expected \"prepare REPOSITORY/etcd:TAG\", such as: prepare registry.example.com/etcd:3.7.4-0"
      step=prepare
      require_node
      take_lock "$step_lock"
      step_prepare "$2"
      ;;
    copy)
      require_node
      take_lock "$copy_lock"
      step_copy
      ;;
    start | cut-over | move-ports | finish | cancel | undo-move-ports | \
      "roll-back stop" | "roll-back save" | "roll-back restore" | "roll-back abandon")
      require_node
      take_lock "$step_lock"
      "step_${step//[ -]/_}"
      ;;
    roll-back) usage_error "a rollback has several steps: start with \"roll-back stop\"" ;;
    *) usage_error "unknown step \"$step\"" ;;
  esac
}

main "$@"
