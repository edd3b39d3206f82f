"""The `files` driver: disks are files in a folder, exported by `qemu-storage-daemon`."""
