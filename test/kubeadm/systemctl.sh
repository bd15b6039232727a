#!/bin/bash
# The commands of systemctl that kubeadm uses. The kubelet is the only unit, and boot.sh supervises it.
wanted=/var/lib/kubelet.wanted

stop() {
  rm -f $wanted
  [ ! -e /run/kubelet.pid ] || kill "$(cat /run/kubelet.pid)"
  while [ -e /run/kubelet.pid ]; do sleep 0.1; done
}

[ "$1" != daemon-reload ] || exit 0
[[ $* = *kubelet* ]] || exit 1
case $1 in
  start) touch $wanted ;;
  stop) stop ;;
  restart) stop && touch $wanted ;;
  is-active) [ -e $wanted ] && echo active ;;
  status) echo "Loaded: loaded" ;;
esac
