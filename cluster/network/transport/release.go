package transport

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/machine"
)

// Only daemons with the same protocol number (node.Protocol) talk to each other. In this package that number is called the release,
// since a Protocol is what a connection carries. To each other, daemons of different releases must look like hosts without a daemon,
// whose containers stay in service.

// ErrOtherRelease means that the other daemon has another protocol number.
var ErrOtherRelease = errors.New("it runs another release of minictl")

func (t *Transport) errOtherRelease(theirs int) error {
	return fmt.Errorf("%w, with protocol %d instead of %d: see `minictl cluster status`: %w",
		ErrOtherRelease, theirs, t.cfg.Release, errdefs.ErrUnavailable)
}

func (t *Transport) spoke(id string, release int) {
	if t.cfg.Spoke != nil {
		t.cfg.Spoke(id, release)
	}
}

// refuseRelease answers the hello of another release. The answer says nothing of epochs or clones.
func (t *Transport) refuseRelease(c *Conn, theirs hello) error {
	if theirs.Inquiry != nil { // the caller may not be the member whose key it has
		return errors.Join(t.errOtherRelease(theirs.Release), writeFrame(c, answer{Release: t.cfg.Release, Reply: unsure()}))
	}

	t.spoke(c.Peer, theirs.Release)
	reason := fmt.Sprintf("other hosts have switched to minictl %s: install that version on this host, and run `minictl daemon switch`",
		t.cfg.Version)
	a := answer{Release: t.cfg.Release, Refused: reason}
	// A fence tells the caller that it is still a member, so it goes on restarting the replicas that must not run twice. It gets its
	// own back, which gives it no reason to rejoin.
	if _, isMember := t.cfg.Peers.Recorded(c.Peer); isMember {
		a.Fence = &theirs.Fence
	}
	return errors.Join(t.errOtherRelease(theirs.Release), writeFrame(c, a))
}

// unsure is the result of an inquiry between releases. It neither makes a machine a clone, nor lets it replace the original.
func unsure() machine.Reply { return machine.Reply{Ruling: machine.Unsure} }

const joinPrefix = "minictl-join/"

// joinName returns the ALPN name with which a host of a release joins.
func joinName(release int) string { return joinPrefix + strconv.Itoa(release) }

func (p Protocol) isJoin() bool { return p == Join || p == RefusedJoin }

// protocolOf returns the protocol that an ALPN name selects, which may be unknown.
func (t *Transport) protocolOf(name string) Protocol {
	switch {
	case name == joinName(t.cfg.Release):
		return Join
	case strings.HasPrefix(name, joinPrefix):
		return RefusedJoin
	}
	return Protocol(name)
}

// isUnknownProtocol reports whether a server has ended the handshake because it lacks the ALPN name (RFC 7301, alert 120).
// crypto/tls does not export the type of a received alert.
func isUnknownProtocol(err error) bool {
	return strings.Contains(err.Error(), "no application protocol")
}

// probePrefix starts what Probe sends, in every release.
const probePrefix = "pro"

// probeBytes returns what Probe sends. It has the length of a TLS record's header.
func probeBytes(release int) []byte {
	return binary.BigEndian.AppendUint16([]byte(probePrefix), uint16(release))
}

// isProbeOfOtherRelease reports whether a handshake has failed because it was such a probe. That gets no answer, so that the caller
// finds a host without a daemon. It would take an answering daemon that never gossips for a stranger, and its host for down.
func (t *Transport) isProbeOfOtherRelease(handshakeErr error) bool {
	notTLS, ok := errors.AsType[tls.RecordHeaderError](handshakeErr)
	sent := notTLS.RecordHeader[:]
	return ok && bytes.HasPrefix(sent, []byte(probePrefix)) && !bytes.Equal(sent, probeBytes(t.cfg.Release))
}
