package portmap

import (
	"bytes"
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
)

// These sysctls belong to the network namespace of the thread that reads them.
const (
	localRangePath = "/proc/sys/net/ipv4/ip_local_port_range"
	reservedPath   = "/proc/sys/net/ipv4/ip_local_reserved_ports"
)

// candidates returns the ports to try for r, in order.
func (a *Allocator) candidates(r Request) (iter.Seq[uint16], error) {
	switch r.Proto {
	case "tcp", "udp", "sctp":
	default:
		return nil, fmt.Errorf("publish port %d: unknown protocol %q, use tcp, udp or sctp: %w", r.ContainerPort, r.Proto,
			errdefs.ErrInvalidArgument)
	}
	if r.First == 0 && r.Last == 0 {
		return a.localRange(r.Proto), nil
	}
	if r.First == 0 || r.First > r.Last {
		return nil, fmt.Errorf("publish port %d: invalid host port range %d-%d: %w", r.ContainerPort, r.First, r.Last,
			errdefs.ErrInvalidArgument)
	}
	return cycle(r.First, r.Last, r.First, nil), nil
}

// localRange yields the ephemeral ports, starting after the last one allocated. That delays the reuse of a freed port,
// so that its old clients do not reach another container. If the sysctls cannot be read, the kernel's defaults apply.
func (a *Allocator) localRange(proto string) iter.Seq[uint16] {
	rangeText, _ := os.ReadFile(localRangePath)
	first, last := parseRange(rangeText)
	reservedText, _ := os.ReadFile(reservedPath)
	start := first
	if l := a.last[proto]; l >= first && l < last {
		start = l + 1
	}
	return cycle(first, last, start, parseReserved(reservedText))
}

// advance makes localRange continue after a port that was allocated before the daemon restarted. It ignores a port
// outside the ephemeral range.
func (a *Allocator) advance(proto string, port uint16) {
	rangeText, _ := os.ReadFile(localRangePath)
	if first, last := parseRange(rangeText); first <= port && port <= last {
		a.last[proto] = max(a.last[proto], port)
	}
}

// cycle yields first to last once, starting at start and wrapping around.
func cycle(first, last, start uint16, skip func(uint16) bool) iter.Seq[uint16] {
	return func(yield func(uint16) bool) {
		n := int(last) - int(first) + 1
		for i := range n {
			p := uint16(int(first) + (int(start)-int(first)+i)%n)
			if (skip == nil || !skip(p)) && !yield(p) {
				return
			}
		}
	}
}

// parseRange parses ip_local_port_range. It falls back to the kernel's default.
func parseRange(b []byte) (first, last uint16) {
	if f := bytes.Fields(b); len(f) == 2 {
		lo, err1 := strconv.ParseUint(string(f[0]), 10, 16)
		hi, err2 := strconv.ParseUint(string(f[1]), 10, 16)
		if err1 == nil && err2 == nil && lo > 0 && lo <= hi {
			return uint16(lo), uint16(hi)
		}
	}
	const defaultFirst, defaultLast = 32768, 60999
	return defaultFirst, defaultLast
}

// parseReserved parses ip_local_reserved_ports, such as "8080,9148-9150".
func parseReserved(b []byte) func(uint16) bool {
	type span struct{ lo, hi uint64 }
	var spans []span
	for part := range strings.SplitSeq(strings.TrimSpace(string(b)), ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		lo, err1 := strconv.ParseUint(from, 10, 16)
		hi, err2 := strconv.ParseUint(to, 10, 16)
		if err1 == nil && err2 == nil {
			spans = append(spans, span{lo, hi})
		}
	}

	return func(p uint16) bool {
		for _, s := range spans {
			if uint64(p) >= s.lo && uint64(p) <= s.hi {
				return true
			}
		}
		return false
	}
}
