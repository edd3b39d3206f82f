"""Inspects and damages the payloads of a device in memory, whether in files or in packs."""

from storage.device.pack_index import walk_entries, walk_packs


def packed(index):
    """Return the places of a device's packed payloads, by name."""
    with index.snapshot() as view:
        return dict(entry for pack, _ in walk_packs(view) for entry in walk_entries(view, pack))


def images(payloads):
    """Return the images of a device's payloads, by name."""
    files = payloads.disk.files
    found = {
        bytes.fromhex(path.name): bytes(content.written)
        for path, content in files.items()
        if payloads.root in path.parents and path.parent != payloads.packs
    }
    for name, place in packed(payloads.index).items():
        image = files[payloads.pack_path(place.pack)].written[place.offset : place.end]
        if image.strip(b"\0"):  # see `lose`
            found[name] = bytes(image)
    return found


def stored_names(memory):
    """Return the names of the payloads on all devices of a `MemoryStore`."""
    return [name for device in memory.devices.values() for name in images(device.payloads)]


def flip(payloads, name, at):
    """Flip a bit of an image."""
    (path, offset), place = payloads.locate(name), payloads.place(name)
    content = payloads.disk.files[path].written
    content[offset + at % (place.image_bytes if place else len(content))] ^= 1


def lose(payloads, name):
    """Delete a payload's file, or overwrite its image in a pack with zeros."""
    payloads.remove(name)
    if place := payloads.place(name):
        content = payloads.disk.files[payloads.pack_path(place.pack)].written
        content[place.offset : place.end] = bytes(place.image_bytes)
