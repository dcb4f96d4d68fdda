/// A self-contained web page with a summary and a grid of charts.
public struct WebPage {
  /// The complete document.
  public let html: String

  /// - Parameters:
  ///   - text: a summary that is shown as preformatted text.
  ///   - sections: the HTML of each cell of the grid.
  public init(title: String, text: String, sections: [String]) {
    html = """
      <!doctype html>
      <html lang="en">
      <meta charset="utf-8">
      <meta name="viewport" content="width=device-width">
      <title>\(SVGDocument.escaped(title))</title>
      <style>
      :root { color-scheme: light dark; }
      body { font: 15px system-ui, sans-serif; margin: 2em auto; padding: 0 1em; }
      body { max-width: 1500px; }
      h1 { font-size: 1.4em; } h2 { font-size: 1.1em; }
      main { display: grid; gap: 1.5em; }
      main { grid-template-columns: repeat(auto-fit, minmax(min(100%, 420px), 1fr)); }
      figure { margin: 0 0 1em; } svg { width: 100%; height: auto; }
      pre { overflow-x: auto; font-size: 12px; }
      </style>
      <h1>\(SVGDocument.escaped(title))</h1>
      <pre>\(SVGDocument.escaped(lines: text))</pre>
      <main>
      \(sections.joined())</main>
      </html>

      """
  }
}
