//! The machines, each a network namespace, and the bridge between them.
//!
//! The clients are in the namespace of the bridge. A partition only drops packets between machines. So a server that is cut off from
//! the others keeps its clients, and has every chance to answer them wrongly.

use std::path::Path;
use std::process::Command;

use crate::system::{Outcome, execute};

/// A network namespace with an address. It runs at most one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Machine(u8);

impl Machine {
    pub const ALL: [Self; 5] = [Self(1), Self(2), Self(3), Self(4), Self(5)];

    pub fn name(self) -> String {
        format!("machine{}", self.0)
    }

    /// Returns an address from the range that RFC 5737 reserves for examples.
    pub fn address(self) -> String {
        format!("192.0.2.{}", self.0)
    }

    pub fn client_address(self) -> String {
        format!("{}:2181", self.address())
    }

    /// Returns a command that runs `program` on this machine. The child is the program itself, so it can receive signals.
    pub fn command(self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.name())).arg(program);
        command
    }
}

pub fn create() -> Outcome {
    execute("ip link set lo up")?;
    execute("ip link add name switch type bridge")?;
    execute("ip address add 192.0.2.100/24 dev switch")?;
    execute("ip link set switch up")?;
    for machine in Machine::ALL {
        let name = machine.name();
        let address = machine.address();
        execute(&format!("ip netns add {name}"))?;
        execute(&format!("ip link add name {name} type veth peer name eth0 netns {name}"))?;
        execute(&format!("ip link set {name} master switch up"))?;
        for line in ["link set lo up", &format!("address add {address}/24 dev eth0"), "link set eth0 up"] {
            execute(&format!("nsenter --net=/run/netns/{name} ip {line}"))?;
        }
    }
    execute("nft add table bridge faults")?;
    execute("nft add chain bridge faults partitions { type filter hook forward priority 0 ; }")
}

/// Drops this share of the packets from one group of machines to another.
pub fn drop_packets(from: &[Machine], to: &[Machine], percent: u8) -> Outcome {
    let set = |machines: &[Machine]| machines.iter().map(|it| it.address()).collect::<Vec<_>>().join(",");
    let share = if percent < 100 { format!("numgen random mod 100 < {percent}") } else { String::new() };
    let from = set(from);
    let to = set(to);
    execute(&format!(
        "nft add rule bridge faults partitions ip saddr {{ {from} }} ip daddr {{ {to} }} {share} drop"
    ))
}

pub fn heal() -> Outcome {
    execute("nft flush chain bridge faults partitions")
}
