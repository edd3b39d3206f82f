"""Networks from a seed, in which A reaches B but for one planted fault, and real packets."""

import socket
import struct
from contextlib import ExitStack, closing, suppress
from random import Random
from typing import Any

import trio

from net.agent.kernel.programs import batch
from net.agent.netns import inside
from net.protocol.taps import take_tap, taps_socket
from tests.net.documents import CLOUD
from tests.net.guest import Guest
from tests.net.neutron import Neutron, Project, address

FAR = "192.0.2.77"
"""The outside: an address of a namespace behind the sandbox's own."""
PATIENCE_S = 60

_SENDER = ("egress_rule", "source_down", "foreign_address")
_RECEIVER = ("ingress_rule", "stateless", "target_down", "network_down", "silent")
_ROUTED = ("router_down", "leg_down")
_WALLED = ("firewall_ingress", "firewall_egress", "firewall_down")
FAULTS = {
    "lan": (*_SENDER, *_RECEIVER),
    "routed": (*_SENDER, *_RECEIVER, *_ROUTED, "source_detached", "target_detached", *_WALLED),
    "chain": ("ingress_rule", *_ROUTED, "no_route", "no_way_back", "dead_hop", "loop"),
    "outbound": (*_SENDER, *_ROUTED, "no_gateway", "no_snat", "source_detached", "firewall_egress"),
    "inbound": (*_RECEIVER, *_ROUTED, "no_floating_ip", "firewall_ingress"),
    "forwarded": ("ingress_rule", "stateless", "router_down", "firewall_ingress"),
    "hairpin": ("ingress_rule", "egress_rule", "stateless", "firewall_ingress", "firewall_egress"),
}
CASES = [(shape, fault) for shape, faults in FAULTS.items() for fault in faults]
KINDS = {
    **dict.fromkeys(("ingress_rule", "egress_rule", "stateless"), "security_group"),
    **dict.fromkeys(("source_down", "target_down", "leg_down"), "port_down"),
    **dict.fromkeys(("source_detached", "target_detached", "no_gateway"), "no_route"),
    **dict.fromkeys(("no_way_back", "dead_hop", "loop"), "no_route"),
    **dict.fromkeys(_WALLED, "firewall"),
    "foreign_address": "address_not_allowed",
    "silent": "no_answer",
}
"""Faults → the obstacle that is to be named, where that is called otherwise."""


class Site:
    """One project's networks. The seed chooses shape, fault, addresses, protocol and rules."""

    def __init__(self, cloud: Neutron, outside: Any, seed: int) -> None:
        self.shape, self.fault = CASES[seed % len(CASES)]
        self.user = Project(cloud.app, f"site-{seed}")
        self._cloud, self._outside = cloud, outside
        self._random = random = Random(seed)
        self._version = random.choice((4, 4, 6)) if self.shape in ("lan", "routed", "chain") else 4
        self._protocol = random.choice(
            ("tcp", "udp") if self.shape == "forwarded" else ("tcp", "udp", "icmp")
        )
        self._port = self._outer_port = random.randrange(1024, 30_000)
        self._numbers = random.sample(range(1, 200), 3)
        self._namespaces = {"a": "far", "b": "far"}

    async def build(self, stack: ExitStack) -> None:
        near = await self.user.subnet(self._range(0), enable_dhcp=False)
        is_apart = self.shape in ("routed", "chain", "hairpin")
        far = await self.user.subnet(self._range(1), enable_dhcp=False) if is_apart else near
        self._subnets = {"a": near, "b": far}
        names = {"outbound": "a", "inbound": "b", "forwarded": "b"}.get(self.shape, "ab")
        self._ports = {name: await self._make_port(name) for name in names}
        self._addresses = {"a": FAR, "b": FAR} | {
            name: address(one) for name, one in self._ports.items()
        }
        if self.fault == "foreign_address":
            self._addresses["a"] = self._at(0, 99)
        await self._make_routers(near, far)
        await self._make_way_in()
        for name, port in self._ports.items():
            await self._make_rules(name, port["security_groups"][0])
        for name in names if self.fault in _WALLED else ():
            await self._make_firewall(name)
        await self._switch_off()
        for name, port in self._ports.items():
            tap = await take_tap(taps_socket(CLOUD), port["id"], deadline_s=PATIENCE_S)
            self._namespaces[name] = stack.enter_context(closing(Guest(name, tap.fd, tap.mac))).name
            if (name, self.fault) != ("b", "silent"):
                self.configure(name)

    def configure(self, name: str) -> None:
        """Give a guest its address and its gateway."""
        subnet = self._subnets[name]
        own = f"{self._addresses[name]}/{subnet['cidr'].partition('/')[2]}"
        inside(
            name,
            lambda: batch(
                "ip",
                [f"address add {own} dev eth0", f"route add default via {subnet['gateway_ip']}"],
            ),
        )

    async def verdict(self) -> Any:
        """Ask, once the host has carried out everything."""
        await self._cloud.settled()
        ids = {name: {"port_id": port["id"]} for name, port in self._ports.items()}
        by_address = self.shape in ("outbound", "hairpin") or ("a" in ids and self._port % 2)
        question = {
            "source": {**ids.get("a", {}), "ip_address": self._addresses["a"]},
            "destination": {"ip_address": await self._target()} if by_address else ids["b"],
            "protocol": self._protocol,
            "port": None if self._protocol == "icmp" else self._port,
        }
        answer = await self.user.ask("POST", "reachability", {"reachability": question})
        assert answer.status == 200, answer
        return answer.json["reachability"]

    async def is_answered(self, within_s: float) -> bool:
        """Return whether a real packet from A gets its reply from B."""
        target = await self._target()
        with trio.move_on_after(within_s):
            while True:
                with trio.move_on_after(1), suppress(OSError):
                    await self._exchange(target)
                    return True
                await trio.sleep(0.1)
        return False

    async def _exchange(self, target: str) -> None:
        is_old = self._version == 4
        family = socket.AF_INET if is_old else socket.AF_INET6
        kind = {
            "tcp": (socket.SOCK_STREAM,),
            "udp": (socket.SOCK_DGRAM,),
            "icmp": (socket.SOCK_RAW, 1 if is_old else 58),
        }[self._protocol]
        client, server = (
            trio.socket.from_stdlib_socket(
                inside(self._namespaces[name], lambda: socket.socket(family, *kind))
            )
            for name in "ab"
        )
        with client, server:
            if self._protocol == "icmp":
                id_ = self._random.randrange(0xF000)
                await client.sendto(
                    struct.pack("!BxHHxx", 8 if is_old else 128, 0xF7FF - id_, id_), (target, 0)
                )
                while True:
                    data, (sender, *_) = await client.recvfrom(2000)
                    if sender == target and (data[20] == 0 if is_old else data[0] == 129):
                        return
            server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            await server.bind(("", self._port))
            if self._protocol == "tcp":
                server.listen()
            await client.connect((target, self._outer_port))
            if self._protocol == "udp":
                await client.send(b"?")
                await server.sendto(*await server.recvfrom(1))
                await client.recv(1)

    async def _target(self) -> str:
        floating = await self.user.get("floatingips")
        return floating[0]["floating_ip_address"] if floating else self._addresses["b"]

    def _at(self, subnet: int, host: int) -> str:
        number = self._numbers[subnet]
        return f"10.{number}.0.{host}" if self._version == 4 else f"fd00:{number}::{host}"

    def _range(self, subnet: int) -> str:
        return f"{self._at(subnet, 0)}/{24 if self._version == 4 else 64}"

    async def _make_port(self, name: str) -> Any:
        group = await self.user.make(
            "security_group", stateful=(name, self.fault) != ("b", "stateless")
        )
        for rule in group["security_group_rules"]:
            await self.user.delete(f"security-group-rules/{rule['id']}")
        return await self.user.port(self._subnets[name], security_groups=[group["id"]])

    async def _make_rules(self, name: str, group_id: str) -> None:
        """Add rules that nearly fit, and unless that is the fault, one of those that do."""
        direction, opposite, other = (
            ("egress", "ingress", "b") if name == "a" else ("ingress", "egress", "a")
        )
        is_ping = self._protocol == "icmp"
        number = {4: 8, 6: 128}[self._version] if is_ping else self._port

        def span(first: int, last: int) -> dict[str, object]:
            return {
                "protocol": self._protocol,
                "port_range_min": first,
                "port_range_max": None if is_ping else last,
            }

        exact = span(number, number)
        misses = [
            span(number + 2, number + 9),
            {"protocol": "udp" if self._protocol == "tcp" else "tcp"},
            {"ethertype": f"IPv{10 - self._version}"},
            {"remote_ip_prefix": self._range(2)},
            {"remote_group_id": group_id},
            {**exact, "direction": opposite},
        ]
        fits = [{}, exact, span(number, number + 9), {"protocol": self._protocol}]
        named = await self.user.make("address_group", addresses=[self._addresses[other]])
        peers = [
            {"remote_ip_prefix": self._addresses[other]},
            {"remote_address_group_id": named["id"]},
        ]
        if other in self._ports:
            peers.append({"remote_group_id": self._ports[other]["security_groups"][0]})
        (misses if self.shape == "hairpin" else fits).extend(peers)  # NAT hides who it is
        rules = self._random.sample(misses, 4)
        if self.fault != f"{direction}_rule":
            rules.append(self._random.choice(fits))
        usual = {
            "security_group_id": group_id,
            "direction": direction,
            "ethertype": f"IPv{self._version}",
        }
        for rule in rules:
            await self.user.make("security_group_rule", **usual | rule)

    async def _make_firewall(self, name: str) -> None:
        """Guard a subnet by rules that nearly fit and would do the opposite, and one that fits."""
        direction = "egress" if name == "a" else "ingress"
        is_fault = self.fault == f"firewall_{direction}"
        source, target, protocol = *self._addresses.values(), {"protocol": self._protocol}
        fits = [{}, protocol, {"source_ip_address": source}, {"destination_ip_address": target}]
        misses = [
            {"ip_version": 10 - self._version},
            {"protocol": "udp" if self._protocol == "tcp" else "tcp"},
            {"source_ip_address": target},
            {"destination_ip_address": source},
            {"enabled": False},
        ]
        if self._protocol != "icmp":
            fits.append(protocol | {"destination_port": f"{self._port}:{self._port + 1}"})
            misses.append(protocol | {"destination_port": self._port + 5})
            misses.append(protocol | {"source_port": self._port})
        right, wrong = ("allow", self._random.choice(("deny", "reject")))[:: -1 if is_fault else 1]
        rules = [{"action": wrong, **one} for one in misses]
        if not is_fault or self._random.random() < 0.7:
            rules += [{"action": right, **self._random.choice(fits)}, {"action": wrong}]
        policy = {direction: [{"ip_version": self._version, **one} for one in rules]}
        group = await self.user.firewall(self._router, self._subnets[name], **policy)
        if (name, self.fault) == ("b", "firewall_down"):
            path = f"fwaas/firewall_groups/{group['id']}"
            await self.user.put(path, firewall_group={"admin_state_up": False})

    async def _make_routers(self, near: Any, far: Any) -> None:
        if self.shape == "lan":
            return
        is_inner = self.shape in ("routed", "chain")
        has_gateway = self._random.random() < 0.5 if is_inner else self.fault != "no_gateway"
        left_out = (
            far
            if self.shape == "chain"
            else {"source_detached": near, "target_detached": far}.get(self.fault)
        )
        subnets = {one["id"]: one for one in (near, far) if one is not left_out}
        self._router = await self.user.router(
            *subnets.values(), outside=self._outside if has_gateway else None
        )
        if self.fault == "no_snat":
            info = {"network_id": self._outside["network_id"], "enable_snat": False}
            await self._cloud.admin.put(
                f"routers/{self._router['id']}", router={"external_gateway_info": info}
            )
        if self.shape == "chain":
            await self._chain(self._router, await self.user.router(far))

    async def _chain(self, *routers: Any) -> None:
        transit = await self.user.subnet(self._range(2), enable_dhcp=False)
        there = {self._range(1): self._at(2, 44 if self.fault == "dead_hop" else 11)}
        back = {self._range(0): self._at(2, 10)}
        if self.fault == "loop":
            back[self._addresses["b"]] = self._at(2, 10)
        for index, (routes, missing) in enumerate(((there, "no_route"), (back, "no_way_back"))):
            path = f"routers/{routers[index]['id']}"
            leg = await self.user.port(transit, fixed_ips=[{"ip_address": self._at(2, 10 + index)}])
            await self.user.put(f"{path}/add_router_interface", port_id=leg["id"])
            if self.fault != missing:
                await self.user.put(
                    path,
                    router={
                        "routes": [
                            {"destination": to, "nexthop": via} for to, via in routes.items()
                        ]
                    },
                )

    async def _make_way_in(self) -> None:
        if self.shape not in ("inbound", "forwarded", "hairpin") or self.fault == "no_floating_ip":
            return
        floating = await self.user.make(
            "floatingip", floating_network_id=self._outside["network_id"]
        )
        path, port_id = f"floatingips/{floating['id']}", self._ports["b"]["id"]
        if self.shape == "forwarded":
            self._outer_port += 5
            await self.user.make(
                "port_forwarding",
                path,
                protocol=self._protocol,
                internal_port_id=port_id,
                internal_port=self._port,
                external_port=self._outer_port,
            )
        else:
            await self.user.put(path, floatingip={"port_id": port_id})

    async def _switch_off(self) -> None:
        match self.fault:
            case "source_down" | "target_down":
                kind, id_ = "port", self._ports["a" if self.fault == "source_down" else "b"]["id"]
            case "leg_down":
                legs = await self.user.get(f"ports?device_id={self._router['id']}")
                kind, id_ = "port", self._random.choice(sorted(legs, key=address))["id"]
            case "network_down":
                kind, id_ = "network", self._subnets["b"]["network_id"]
            case "router_down":
                kind, id_ = "router", self._router["id"]
            case _:
                return
        await self.user.put(f"{kind}s/{id_}", **{kind: {"admin_state_up": False}})
