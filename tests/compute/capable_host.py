"""A simulated hypervisor that offers more than BIOS and virtio."""

from dataclasses import replace

from compute.driver.interface import DriverError
from compute.driver.qemu import slots
from compute.protocol.hardware import Capabilities, Hardware
from tests.compute.simulated_driver import SimulatedDriver

MODELS = {"Haswell": ("aes", "avx2"), "Westmere": ("aes",), "Nehalem": ()}
DEVICES = ("q35", "uefi", "secure-boot", "tpm", "sata", "scsi", "e1000", "ide")


class Host(SimulatedDriver):
    """A simulated host that has capabilities, reports hardware, and keeps NVRAM."""

    def __init__(self, best="Haswell", devices=DEVICES, **facts):
        super().__init__(boot_s=0, answer_s=0.01, **facts)
        models = tuple(MODELS)[list(MODELS).index(best) :]
        capabilities = Capabilities(
            devices=devices,
            machines=("pc-i440fx-7.2", "pc-q35-7.2"),
            cpu_models=models,
            cpu_features=MODELS[best],
        )
        self._host = replace(self._host, cpu=best, capabilities=capabilities)
        self.nvram, self.is_readable = {}, True

    def desired(self, guest_id):
        return self._guests[guest_id].guest

    async def find(self):
        def with_hardware(guest, observed):
            record = guest.hardware or Hardware()
            cpu, assigned = record.cpu or "Nehalem", slots.assign(guest, record.slots)
            record = replace(record, cpu=cpu, cpu_features=MODELS[cpu], slots=assigned)
            return replace(observed, hardware=record)

        guests = await super().find()
        return {id_: with_hardware(self.desired(id_), state) for id_, state in guests.items()}

    async def forget(self, guest_id):
        await super().forget(guest_id)
        self.nvram.pop(guest_id, None)

    async def read_nvram(self, guest_id):
        if not self.is_readable:
            raise DriverError(guest_id, "bad sector")
        return dict(self.nvram.get(guest_id, {}))

    async def restore_nvram(self, guest_id, parts):
        self.nvram[guest_id] = {**parts, **self.nvram.get(guest_id, {})}
