package transport

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/sanitize"
)

// hello is the client's first frame after the TLS handshake. Its Fence holds the client's cluster ID, and its current
// and past epochs. An epoch is a generation of the cluster's store, and each takeover (`cluster recover`) starts one.
type hello struct {
	fence.Fence
	Addr netip.AddrPort `json:"addr,omitzero"` // the client's listening address, which may have changed

	Release int    `json:"protocol,omitempty"` // the protocol number of its version of minictl
	Run     string `json:"run,omitempty"`      // random, and new each time the client opens its port
	Moves   int    `json:"moves,omitempty"`    // how often another machine has replaced this member

	Inquiry *machine.Inquiry `json:"inquiry,omitempty"` // set if the client only asks whether it is a clone
}

// answer is the server's reply to hello.
type answer struct {
	Refused string         `json:"refused,omitempty"`
	Copy    bool           `json:"copy,omitempty"`     // it was refused with ErrCopy
	Removed bool           `json:"removed,omitempty"`  // it was refused with node.ErrNotMember
	LeftOut bool           `json:"leftOut,omitempty"`  // see Refusal
	Fence   *fence.Fence   `json:"fence,omitempty"`    // the server's, if it refuses a member
	Addr    netip.AddrPort `json:"addr,omitzero"`      // the server's, sent with Fence
	Release int            `json:"protocol,omitempty"` // as in hello, for the server
	Moves   int            `json:"moves,omitempty"`    // as in hello, for the server
	Reply   machine.Reply  `json:"reply,omitzero"`     // to an inquiry
}

// Refusal is a node's answer that it rejects this one.
type Refusal struct {
	Reason  string // for an operator
	Copy    bool   // this host seems to be a clone: it has the key of a node that is up elsewhere
	Removed bool   // the node does not have this one among its members
	LeftOut bool   // the same, and a takeover has superseded this node's epoch
}

func (r Refusal) Error() string { return r.Reason + ": " + errdefs.ErrPermissionDenied.Error() }
func (r Refusal) Unwrap() error { return errdefs.ErrPermissionDenied }

// refusal converts the answer to a Refusal, and strips the error classes from its text.
func (a answer) refusal() Refusal {
	reason := strings.TrimSuffix(sanitize.Line(a.Refused), ": "+errdefs.ErrPermissionDenied.Error())
	reason = strings.TrimSuffix(reason, ": "+ErrCopy.Error())

	return Refusal{Reason: reason, Copy: a.Copy, Removed: a.Removed, LeftOut: a.LeftOut}
}

// ErrFenced matches a refusal that is only due to the epoch. The refused host is still a member and can rejoin.
var ErrFenced = errors.New("another epoch")

// fenced marks the server's message as ErrFenced.
type fenced struct{ error }

func (fenced) Is(target error) bool { return target == ErrFenced }
func (f fenced) Unwrap() error      { return f.error }

// maxFrame bounds what a frame may claim to hold.
const maxFrame = 4096

// writeFrame sends v as JSON behind its length (2 bytes, network order).
func writeFrame(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("send fence: %w", err)
	}
	if len(b) > maxFrame {
		return fmt.Errorf("send fence: %d bytes: %w", len(b), errdefs.ErrInvalidArgument)
	}
	if _, err := w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...)); err != nil {
		return fmt.Errorf("send fence: %w: %w", err, errdefs.ErrUnavailable)
	}
	return nil
}

func readFrame(r io.Reader, v any) error {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("read fence: %w: %w", err, errdefs.ErrUnavailable)
	}

	n := binary.BigEndian.Uint16(head[:])
	if n > maxFrame {
		return fmt.Errorf("read fence: %d bytes: %w", n, errdefs.ErrInvalidArgument)
	}

	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return fmt.Errorf("read fence: %w: %w", err, errdefs.ErrUnavailable)
	}

	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("read fence: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return nil
}
