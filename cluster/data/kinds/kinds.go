// Package kinds is the table of what the cluster's store holds. A Kind is declared once, and authorization, backups, takeovers,
// leaving and events all follow from the table. A key of no kind cannot be written.
//
// Base has the cluster's own kinds and those of networks. The daemon adds the rest through cluster.Config.
package kinds

import (
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// Kind declares one kind of stored value. Check refuses a zero value in any field that is not marked optional.
type Kind struct {
	// Key is the only key, or a prefix that ends in a slash and has no other.
	Key string
	// Noun names the kind in messages, events and `minictl NOUN rm`. Optional, unless it is Merged, Kept or Published.
	Noun string

	Access   authz.Rule
	Backup   Backup
	Takeover Takeover
	Leave    Leave
	Events   Events

	// Removal is the command that removes the object %s, if that is not `minictl NOUN rm`. Optional.
	Removal string
	// Merge replaces the default way to copy a Merged key into the surviving store; see Takeover. Optional.
	Merge MergeFunc
	// Changes returns more attributes for an update's event. Optional.
	Changes func(old, now []byte) map[string]string
}

// Backup says which backups hold a kind. `cluster backup` is for restoring this same cluster. An off-site backup holds
// the kinds that the daemon adds, such as services, and is restored into another cluster.
type Backup int

// The values of Backup.
const (
	Saved Backup = iota + 1
	Omitted
	SameCluster // saved by `cluster backup` alone: another cluster writes its own
)

// Takeover says how a kind's keys are treated when a split cluster reunites, if they were written in the partition that
// is abandoned.
type Takeover int

// The values of Takeover.
const (
	Dropped Takeover = iota + 1
	Merged           // copied into the surviving store in the table's order, or reported as lost
	Stashed          // set aside, and merged by code specific to the kind, as for nodes and networks
)

// Leave says whether a kind's keys block the commands that discard a store: join, restore, and leave on the last host.
type Leave int

// The values of Leave.
const (
	Discarded Leave = iota + 1
	Kept            // the command is refused while there is such a key
)

// Events is whether `minictl events` shows a kind's changes.
type Events int

// The values of Events.
const (
	Silent Events = iota + 1
	Published
)

// Table lists kinds in dependency order: a kind follows the kinds that it refers to.
type Table []Kind

// Check returns an error unless every kind is declared fully, and once.
func (t Table) Check() error {
	for i, k := range t {
		_, rest, prefix := strings.Cut(k.Key, "/")
		// Such a kind holds objects that are shown to users, so it needs a noun, and a prefix for their IDs.
		ofUsers := k.Takeover == Merged || k.Leave == Kept || k.Events == Published

		for field, valid := range map[string]bool{
			"Key":            k.Key != "" && rest == "" && (prefix || !ofUsers) && t[:i].index(k.Key) < 0,
			"Noun":           k.Noun != "" || !ofUsers,
			"Access.Manager": k.Access.Manager != nil,
			"Access.Worker":  k.Access.Worker != nil,
			"Access.Read":    k.Access.Read != 0,
			"Backup":         k.Backup != 0,
			"Takeover":       k.Takeover != 0 && (k.Merge == nil || k.Takeover == Merged),
			"Leave":          k.Leave != 0,
			"Events":         k.Events != 0,
		} {
			if !valid {
				return fmt.Errorf("the stored kind %q has no valid %s: %w", k.Key, field, errdefs.ErrInvalidArgument)
			}
		}
	}
	return nil
}

// Of returns a key's kind, or the zero Kind.
func (t Table) Of(key string) Kind {
	if i := t.index(key); i >= 0 {
		return t[i]
	}
	return Kind{}
}

func (t Table) index(key string) int {
	key = keyspace.Kind(key)
	return slices.IndexFunc(t, func(k Kind) bool { return k.Key == key })
}

// Policy returns the rules for other members' reads and writes.
func (t Table) Policy() authz.Policy {
	rules := make(authz.Policy, len(t))
	for _, k := range t {
		rules[k.Key] = k.Access
	}
	return rules
}

// CheckWrite refuses a transaction that writes a key of no kind.
func (t Table) CheckWrite(txn store.Txn) error {
	for _, op := range txn.Then {
		if !op.Delete && !op.Prefix && t.index(op.Key) < 0 {
			return fmt.Errorf("the key %q is of no declared kind: %w", op.Key, errdefs.ErrPermissionDenied)
		}
	}
	return nil
}

func (k Kind) plural() string {
	if k.Noun == "" {
		return k.Key
	}
	return k.Noun + "s"
}
