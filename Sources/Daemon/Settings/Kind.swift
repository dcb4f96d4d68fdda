import Support

/// The type of a scalar configuration value: a parser and a description for error messages.
package struct Kind<Value> {
  /// A description of the valid values, worded to follow "expected".
  package var expected: String
  /// Parses a scalar. Returns nil for invalid text, or throws `InvalidValue` to give a more
  /// specific description than `expected`.
  package var read: (String) throws(InvalidValue) -> Value?

  /// A description of what was expected that is specific to the rejected text.
  package struct InvalidValue: Error {
    package var expected: String
  }
}

extension Kind {
  /// Returns a kind that accepts only the values that also satisfy `condition`.
  package func which(_ expected: String, _ condition: @escaping (Value) -> Bool) -> Kind {
    let read = read
    return Kind(expected: expected) { text throws(InvalidValue) in
      guard let value = try read(text) else { return nil }
      return condition(value) ? value : nil
    }
  }
}

extension Kind<String> {
  /// Non-empty text without control characters.
  package static func text(_ expected: String) -> Kind {
    Kind(expected: expected) { text throws(InvalidValue) in
      text.isEmpty || text.unicodeScalars.contains { $0.value < 32 } ? nil : text
    }
  }

  /// An absolute path without `.` or `..` components. Trailing slashes are removed.
  static func absolutePath(_ expected: String) -> Kind {
    Kind(expected: expected) { text throws(InvalidValue) in
      guard text.hasPrefix("/"), text.utf8.count < 4096,
        !text.unicodeScalars.contains(where: { $0.value == 0 || $0.value == 10 })
      else { return nil }
      let components = text.split(separator: "/")
      guard !components.contains(".."), !components.contains(".") else {
        throw InvalidValue(expected: "a path without '.' or '..' components")
      }
      return "/" + components.joined(separator: "/")
    }
  }
}

extension Kind<Bool> {
  /// `true` or `false`, also in the other spellings of YAML 1.1, such as `yes`.
  package static var boolean: Kind {
    Kind(expected: "true or false") { text throws(InvalidValue) in Bool(configurationText: text) }
  }
}

extension Kind<Int> {
  /// An integer in `range`.
  package static func number(_ unit: String, _ range: ClosedRange<Int>) -> Kind {
    Kind(expected: "\(unit) from \(range.lowerBound) to \(range.upperBound)") {
      text throws(InvalidValue) in
      guard let number = Int(text), range.contains(number) else { return nil }
      return number
    }
  }

  /// A whole number of seconds in `range`: `90`, `90s` or `2m`.
  static func seconds(_ range: ClosedRange<Int>) -> Kind {
    Kind(
      expected: "whole seconds from \(range.lowerBound) to \(range.upperBound), such as 90 or 2m"
    ) { text throws(InvalidValue) in
      if let number = Int(text) { return range.contains(number) ? number : nil }
      guard let duration = Duration(configurationText: text) else { return nil }
      let (seconds, fraction) = duration.components
      guard fraction == 0, let number = Int(exactly: seconds) else { return nil }
      return range.contains(number) ? number : nil
    }
  }

  /// A size in `range`, with a unit (`512MiB`) or in plain bytes.
  /// - Parameter isRate: whether it is for one second, so that it can also be given in bits.
  package static func bytes(_ range: ClosedRange<Int>, such example: String, isRate: Bool = false)
    -> Kind
  {
    let bounds =
      range.upperBound == .max
      ? "of at least \(ByteSize(bytes: range.lowerBound))"
      : "from \(ByteSize(bytes: range.lowerBound)) to \(ByteSize(bytes: range.upperBound))"
    return Kind(expected: "a size \(bounds), such as \(example)") { text throws(InvalidValue) in
      if let choices = ByteSize.choices(for: text) {
        throw InvalidValue(expected: "\(choices), because the unit is ambiguous")
      }
      guard let size = isRate ? ByteSize(rate: text) : ByteSize(text), range.contains(size.bytes)
      else { return nil }
      return size.bytes
    }
  }

  /// A size in `range` that is a power of two.
  package static func powerOfTwoBytes(_ range: ClosedRange<Int>) -> Kind {
    let low = ByteSize(bytes: range.lowerBound)
    let high = ByteSize(bytes: range.upperBound)
    return bytes(range, such: "").which("a power of two from \(low) to \(high)") {
      $0.nonzeroBitCount == 1
    }
  }
}

extension Kind<Endpoint> {
  /// A listen address. Port 0 selects a free port.
  static func listener(_ example: String) -> Kind {
    Kind(expected: "HOST:PORT, such as \(example), \"[::]:2049\", or port 0 for any") {
      text throws(InvalidValue) in Endpoint(text)
    }
  }

  /// The address of a remote host, with an optional port.
  static func remote(_ what: String, defaultPort: Int) -> Kind {
    Kind(expected: "\(what) as HOST or HOST:PORT, port 1 to 65535 (default \(defaultPort))") {
      text throws(InvalidValue) in
      guard let endpoint = Endpoint(text, defaultPort: defaultPort), endpoint.port > 0 else {
        return nil
      }
      return endpoint
    }
  }
}

extension Kind<AdvertisedAddress> {
  /// An address that a node advertises to others.
  static var advertised: Kind {
    Kind(expected: "ADDRESS or ADDRESS:PORT, such as 192.0.2.7:2049 or \"[2001:db8::7]:2049\"") {
      text throws(InvalidValue) in AdvertisedAddress(text)
    }
  }
}

extension Kind<CIDR> {
  /// An address range in CIDR notation, or a single address.
  static var cidr: Kind {
    Kind(expected: "a range such as 10.0.0.0/8 or 2001:db8::/32, or one address") {
      text throws(InvalidValue) in
      if let range = CIDR(text) { return range }
      if let meant = CIDR(masking: text) {
        throw InvalidValue(expected: "a network address without host bits, such as \(meant)")
      }
      return nil
    }
  }
}

extension Kind<Glob> {
  /// A pattern for paths within an export.
  static func glob(roots: [String], isExclusion: Bool) -> Kind {
    Kind(expected: "a pattern such as \"lib/**/*.so*\"") { text throws(InvalidValue) in
      guard let glob = Glob(text, roots: roots, isExclusion: isExclusion) else { return nil }
      if let correction = Glob.correction(for: text, isExclusion: isExclusion) {
        throw InvalidValue(expected: correction)
      }
      return glob
    }
  }
}

extension Kind where Value: CaseIterable & RawRepresentable, Value.RawValue == String {
  /// One of the cases of an enumeration. `reserved` maps further words to the text that follows
  /// "expected" when they are rejected.
  package static func word(reserved: [String: String] = [:]) -> Kind {
    let words = Value.allCases.map { "'\($0.rawValue)'" }
    let expected = words.count == 1 ? words.joined() : "one of \(words.joined(separator: ", "))"
    return Kind(expected: expected) { text throws(InvalidValue) in
      if let reason = reserved[text] { throw InvalidValue(expected: reason) }
      return Value.allCases.first { $0.rawValue.lowercased() == text.lowercased() }
    }
  }
}
