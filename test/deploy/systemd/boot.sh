# Boots the real systemd as PID 1 of new namespaces. It sees none of the host's units, and the host's files and kernel
# settings are read-only. Arguments: the machine's own files, the homes of all machines, and the shared /var/backups.
set -e
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/dev /run/dev/pts /run/dev/shm
for name in null zero full random urandom tty; do cp -a /dev/$name /run/dev/; done
ln -s pts/ptmx /run/dev/ptmx
mount --bind "$1/home" /home
mount --bind "$2/$(uname -n)" /home/admin
mount --bind "$2" /mnt
mount --bind "$1/bin" /usr/local/bin
mount --bind "$1/srv" /srv
mount --bind "$3" "$1/var/backups"
mount --bind "$1/etc" /etc
mount --rbind "$1/var" /var
mount -t tmpfs tmpfs /tmp
mount --bind /run/dev /dev
mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts
mount -t sysfs -o ro sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --bind -o ro /proc/sys /proc/sys
mount -o remount,bind,ro /
mount --make-rshared /

cd /etc/systemd/system
printf '[Unit]\nWants=systemd-journald.service\n' > multi-user.target
for name in sysinit basic; do echo '[Unit]' > $name.target; done
cp /lib/systemd/system/systemd-journald.socket .
cat > systemd-journald.service <<END
[Unit]
DefaultDependencies=no
Requires=systemd-journald.socket
[Service]
ExecStart=/lib/systemd/systemd-journald
StandardOutput=null
PrivateNetwork=yes
END
printf '[Journal]\nAudit=\nReadKMsg=no\n' > ../journald.conf
cd /
exec env -i container=test SYSTEMD_UNIT_PATH=/etc/systemd/system SYSTEMD_GENERATOR_PATH=/nonexistent \
  setpriv --bounding-set=-sys_time,-sys_module,-audit_control,-audit_read /lib/systemd/systemd --unit=multi-user.target
