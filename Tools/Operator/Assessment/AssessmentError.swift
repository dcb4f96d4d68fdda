/// A capture cannot be taken, read or decoded. The description says what to do.
public struct AssessmentError: Error, CustomStringConvertible {
  public let description: String

  init(_ description: String) { self.description = description }
}
