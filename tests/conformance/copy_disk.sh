#!/bin/sh
# Runs in the tiny guest, which has no fio: copies 64 MiB from the second disk to the third.
# Each of 32 processes copies 2 MiB past the page cache, with one of four request sizes.
export PATH=/bin:/sbin
pids=
for part in $(seq 0 31); do
    kib=$((4 << part % 4 * 3))
    count=$((2048 / kib))
    dd if=/dev/vdb of=/dev/vdc bs=${kib}k count=$count skip=$((part * count)) \
        seek=$((part * count)) iflag=direct oflag=direct conv=notrunc,fsync status=none &
    pids="$pids $!"
done
status=0
for pid in $pids; do wait "$pid" || status=1; done
echo "copy ended with status $status" >/dev/console
