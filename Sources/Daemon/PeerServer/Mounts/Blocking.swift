import Dispatch
import NFSv4
import NIOPosix
import Support

/// Starts an asynchronous operation and blocks this thread until it completes.
/// - Throws: NFS4ERR_DELAY after the timeout. On an event loop it throws that without starting the
///   operation, which makes the server repeat the NFS operation on a worker thread.
func waitFor<Value: Sendable>(
  timeout: DispatchTimeInterval = .seconds(4),
  _ start: (_ completion: @escaping @Sendable (Value) -> Void) -> Void
) throws(Nfsstat4) -> Value {
  try requireWorkerThread()
  let (done, result) = (DispatchSemaphore(value: 0), TableLock(Value?.none))
  start { value in
    result.withLock { $0 = value }
    done.signal()
  }
  _ = done.wait(timeout: .now() + timeout)
  guard let value = result.withLock({ $0 }) else { throw .NFS4ERR_DELAY }
  return value
}

/// - Throws: NFS4ERR_DELAY on an event loop.
func requireWorkerThread() throws(Nfsstat4) {
  guard MultiThreadedEventLoopGroup.currentEventLoop == nil else { throw .NFS4ERR_DELAY }
}
