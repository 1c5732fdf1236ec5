#!/bin/busybox sh
# The guest's first process. The root file system is the host's, read-only, under a writable layer in memory: the guest
# runs the host's programs on another kernel and cannot change its files.
b=/bin/busybox
$b mkdir -p /proc /sys /dev /host /work /root /lib
$b mount -t proc proc /proc
$b mount -t sysfs sys /sys
$b mount -t devtmpfs dev /dev
$b ln -s "/upper$modules" /lib/modules # $modules comes from the kernel's command line
for m in virtio_pci 9pnet_virtio 9p overlay; do $b modprobe $m; done

$b mount -t 9p -o ro,trans=virtio,version=9p2000.L,cache=loose,msize=1048576 host /host
$b mount -t overlay -o lowerdir=/host,upperdir=/upper,workdir=/work root /root
for d in proc sys dev; do $b mount --move /$d /root/$d; done

# Like switch_root, but the initramfs is kept, because it holds the writable layer.
cd /root
$b mount --move . /
exec $b chroot . /bin/busybox sh -c "$($b cat /script)"
