package api

import "net"

// hungUp is never called on Windows, where only the client runs.
func hungUp(net.Conn) bool { return false }
