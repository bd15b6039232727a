#!/bin/bash
# The first process of a node, which runs in its own namespaces. It does the work of an initramfs and of systemd.
# Usage: boot.sh NAME DISK SOFTWARE IMAGES
#   DISK      a directory with everything that survives a reboot
#   SOFTWARE  the directories to overlay on /usr, separated by colons
#   IMAGES    a directory with image archives, which are imported at the first boot
set -euo pipefail
name=$1 disk=$2 software=$3 images=$4

# The kubelet must see only the cgroups and network devices of this node.
mount_sys() {
  local hierarchy
  umount --recursive --lazy /sys
  mount -t sysfs -o ro sysfs /sys
  if [ "$(wc -l < /proc/self/cgroup)" = 1 ]; then
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    # In cgroup v2, a group that delegates controllers cannot contain processes.
    mkdir /sys/fs/cgroup/system
    echo $$ > /sys/fs/cgroup/system/cgroup.procs
    sed 's/\</+/g' /sys/fs/cgroup/cgroup.controllers > /sys/fs/cgroup/cgroup.subtree_control
    return
  fi
  mount -t tmpfs tmpfs /sys/fs/cgroup
  for hierarchy in $(cut -d: -f2 /proc/self/cgroup); do
    mkdir "/sys/fs/cgroup/${hierarchy#name=}"
    mount -t cgroup -o "${hierarchy/name=/none,name=}" cgroup "/sys/fs/cgroup/${hierarchy#name=}"
  done
  mkdir /sys/fs/cgroup/unified
  mount -t cgroup2 cgroup2 /sys/fs/cgroup/unified
}

# No namespace isolates these kernel settings. The kubelet would change three of them, so it gets plain files.
protect_kernel_settings() {
  local group setting file
  for group in vm kernel fs; do mount --bind -o ro /proc/sys/$group /proc/sys/$group; done
  for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
    file=/run/$(basename "${setting%=*}")
    echo "${setting#*=}" > "$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
  done
}

overlay() {
  mkdir -p "$disk$1" "$disk/work$1"
  mount -t overlay overlay -o "lowerdir=$2,upperdir=$disk$1,workdir=$disk/work$1" "$1"
}

mount_disk() {
  local directory
  overlay /etc /etc
  overlay /usr "$software:/usr"
  for directory in /var/lib /var/log /opt /root; do
    mkdir -p "$disk$directory"
    mount --bind "$disk$directory" $directory
  done
  mount --make-rshared /
}

import_images() {
  local archive
  for archive in "$images"/*.tar; do ctr --connect-timeout 60s -n k8s.io images import "$archive"; done
  touch /var/lib/images-imported
}

# kubelet.service, with Restart=always. systemctl.sh starts and stops it.
supervise_kubelet() {
  set +eu
  while sleep 0.3; do
    [ -e /var/lib/kubelet.wanted ] || continue
    . /var/lib/kubelet/kubeadm-flags.env
    kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf \
      --config=/var/lib/kubelet/config.yaml -v=2 $KUBELET_KUBEADM_ARGS >> /var/log/kubelet.log 2>&1 &
    echo $! > /run/kubelet.pid
    wait $!
    rm /run/kubelet.pid
  done
}

hostname "$name"
mount -t tmpfs tmpfs /run
mount_sys
protect_kernel_settings
mount_disk
echo 1 > /proc/sys/net/ipv4/ip_forward
touch /run/mounted

until [ -e /run/connected ]; do sleep 0.1; done
containerd >> /var/log/containerd.log 2>&1 &
until [ -e /run/containerd/containerd.sock ]; do sleep 0.1; done
[ -e /var/lib/images-imported ] || import_images
touch /run/booted
supervise_kubelet
