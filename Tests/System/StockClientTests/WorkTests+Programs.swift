import Foundation
import Lab
import Testing

extension StockClients.WorkTests {
  /// Returns the path of libyaml's source code, which is a dependency of this package.
  private func librarySource() throws -> String {
    var folder = try Daemon.program("p2pnfsd")
    for _ in 0..<6 {
      folder = (folder as NSString).deletingLastPathComponent
      let source = folder + "/checkouts/Yams/Sources/CYaml"
      if FileManager.default.fileExists(atPath: source) { return source }
    }
    throw LabError("no source of libyaml beside the programs")
  }

  @Test("a C library is extracted and built on the mount, and runs on another client")
  func compile() async throws {
    let cluster = try SharedCluster.get()
    let inside = try cluster.makeProject("compile").guest
    let (first, second) = (try await cluster.user(0), try await cluster.user(1))
    let source = try first.guest.put(copyOf: try librarySource(), as: "yaml")
    let made = try await first.check(
      """
      set -e; tar -C \(source) -cf /tmp/yaml.tar include src; cd \(inside); tar xf /tmp/yaml.tar
      cat > main.c <<'END'
      #include <yaml.h>
      #include <stdio.h>
      int main(void) {
        yaml_parser_t parser; yaml_event_t event; int count = 0, done = 0;
        yaml_parser_initialize(&parser); yaml_parser_set_input_file(&parser, stdin);
        while (!done && yaml_parser_parse(&parser, &event)) {
          count++; done = event.type == YAML_STREAM_END_EVENT; yaml_event_delete(&event);
        }
        printf("%d events\\n", count); return !done;
      }
      END
      cat > Makefile <<'END'
      CFLAGS = -O0 -Iinclude -DHAVE_CONFIG_H=0 -DYAML_VERSION_MAJOR=0 -DYAML_VERSION_MINOR=2 \\
        -DYAML_VERSION_PATCH=5 -DYAML_VERSION_STRING='"0.2.5"'
      events: main.o libyaml.a
      	$(CC) -o $@ $^
      libyaml.a: $(patsubst %.c,%.o,$(wildcard src/*.c))
      	$(AR) rcs $@ $^
      END
      make -j2 -s && echo '{a: [1, 2], b: c}' | ./events; make -q && echo nothing to do
      """, within: .seconds(180))
    #expect(made == "13 events\nnothing to do\n")
    let again = try await second.check(
      "cd \(inside) && echo '{a: [1, 2], b: c}' | ./events; make -q && echo nothing to do")
    #expect(again == made)
  }

  @Test("rsync copies a tree from the mount and back to it, and finds no difference afterwards")
  func rsync() async throws {
    let cluster = try SharedCluster.get()
    let inside = try cluster.makeFolder("rsync").guest
    let (first, second) = (try await cluster.client(0), try await cluster.client(1))
    let changes = "rsync -aH --checksum --dry-run --itemize-changes"
    let seen = try await first.check(
      """
      set -e; rm -rf /tmp/copy
      rsync -aH --checksum \(mountPoint)/tree/usr/ /tmp/copy/
      rsync -aH --checksum /tmp/copy/ \(inside)/back/
      \(changes) /tmp/copy/ \(inside)/back/; \(changes) \(mountPoint)/tree/usr/ /tmp/copy/
      rm -rf /tmp/copy
      """, within: .seconds(180))
    #expect(seen == "")
    let other = try await second.check(
      "\(changes) --delete \(mountPoint)/tree/usr/ \(inside)/back/", within: .seconds(120))
    #expect(other == "")
  }

  @Test("fio verifies every block that it wrote, on the same client and on another one")
  func fio() async throws {
    let cluster = try SharedCluster.get()
    let inside = try cluster.makeProject("fio").guest
    let clients = [try await cluster.user(0), try await cluster.user(1)]
    func command(_ index: Int, _ more: String) -> String {
      """
      fio --name=job --filename=\(inside)/file\(index) --size=8m --bsrange=512-128k --rw=randwrite \
        --randseed=\(index + 1) --ioengine=psync --verify=crc32c --verify_fatal=1 --fsync=64 \
        --minimal \(more) > /dev/null
      """
    }
    let writing = try clients.enumerated().map { try $1.start(command($0, "--do_verify=1")) }
    for job in writing { try await job.check(within: .seconds(120)) }
    let reading = try clients.enumerated().map { try $1.start(command(1 - $0, "--verify_only")) }
    for job in reading { try await job.check(within: .seconds(120)) }
  }

  @Test("when two clients race to rename the same files, exactly one wins each file")
  func renameRace() async throws {
    let cluster = try SharedCluster.get()
    let inside = try cluster.makeProject("race").guest
    let clients = [try await cluster.user(0), try await cluster.user(1)]
    try await clients[0].check(
      "cd \(inside); mkdir pool 0 1; for n in $(seq 200); do echo $n > pool/$n; done")
    // Unlike mv, Perl does not check the file before it renames it.
    let jobs = try clients.indices.map { index in
      try clients[index].start(
        """
        cd \(inside)
        perl -e 'for (1..200) { $taken++ if rename("pool/$_", "\(index)/$_") } print "$taken\n"'
        """)
    }
    var taken = 0
    for job in jobs {
      taken += Int(try await job.check().trimmingCharacters(in: .whitespacesAndNewlines)) ?? 0
    }
    #expect(taken == 200)
    let host = try await cluster.onHost(
      "cat race/0/* race/1/* | sort -n | uniq | wc -l; ls race/pool")
    #expect(host == "200\n")
  }
}
