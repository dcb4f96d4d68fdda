/// Checks the network interfaces and the kernel limits that affect fast links.
public enum NetworkCheck {
  /// Checks the MTU of every interface that is up, and the TCP buffer limits.
  public static func findings(_ machine: Machine) -> [Finding] {
    let names = machine.list("/sys/class/net").filter { $0 != "lo" }
    return names.compactMap { interface($0, machine) } + buffers(machine)
  }

  private static func interface(_ name: String, _ machine: Machine) -> Finding? {
    let read = { (file: String) in
      machine.read("/sys/class/net/\(name)/\(file)")?.split(separator: "\n").first.map(String.init)
    }
    guard read("operstate") == "up", let mtu = read("mtu").flatMap({ Int($0) }) else { return nil }
    let speed = read("speed").flatMap { Int($0) } ?? 0
    let about = "\(name): MTU \(mtu)" + (speed > 0 ? ", \(speed) Mbit/s" : "")
    if mtu < 1500 {
      return Finding(
        .advice, "\(about): a small MTU increases CPU usage",
        remedy: "ip link set \(name) mtu 1500, unless this is a tunnel")
    }
    if speed >= 10_000, mtu < 9000 {
      return Finding(
        .advice, "\(about): jumbo frames would reduce CPU usage considerably at this speed",
        remedy: "ip link set \(name) mtu 9000, on all nodes, if the switches support it")
    }
    return Finding(.good, about)
  }

  private static func buffers(_ machine: Machine) -> [Finding] {
    ["tcp_rmem", "tcp_wmem"].compactMap { name in
      guard let text = machine.read("/proc/sys/net/ipv4/\(name)"),
        let most = text.split(whereSeparator: \.isWhitespace).last.flatMap({ Int($0) })
      else { return nil }
      return most >= 4 << 20
        ? nil
        : Finding(
          .advice, "net.ipv4.\(name) is limited to \(most) bytes, too small for fast links",
          remedy: "sysctl -w net.ipv4.\(name)=\"4096 131072 6291456\"")
    }
  }
}
