#!/bin/bash
# Boots a machine of machines.py: boot.sh ROOT MEDIA. It runs as the first process of new namespaces.
# The machine gets the kernel's settings read-only, and no device with hardware. Unless ROOT has a system of
# its own, it also gets this host's /usr read-only.
set -eu
cd "$1"
mount --rbind . .
cd "$1"
mkdir -p usr usr-local/bin proc sys dev run tmp root media var/tmp old
units=()
if [ ! -e usr/lib/systemd/systemd ]; then
    for name in bin sbin lib lib64; do ln -sfn "usr/$name" "$name"; done
    mount --bind -o ro /usr usr
    mount --bind usr-local usr/local
    # Only the units in /etc exist, so no service of this host starts.
    units=(SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/systemd/transient)
fi
mount --bind "$2" media
# The disk of machines.py is mounted beside the root, so that it outlasts a reboot.
mkdir -p var/lib/private
mount --bind ../disk var/lib/private

mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom tty; do cp -a "/dev/$name" dev; done
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

pivot_root . old
umount --lazy /old
mount --make-rshared /
exec setpriv --bounding-set -sys_time,-sys_module,-sys_rawio,-sys_boot,-syslog \
    env -i container=palisade "${units[@]}" \
    /usr/lib/systemd/systemd --unit=multi-user.target --log-target=null
