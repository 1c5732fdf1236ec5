package object

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
)

// KeyKeptHostname is the prefix of the kept host names; see KeptHostname.Key.
const KeyKeptHostname = "service-hostname/"

// KeptHostname records the host name of a replica with data, where DefaultHostname would not give that name again. Mostly it is the
// short ID of a container that has run without a given name.
//
// The record outlives the service and its volumes, because a copy or an export of those may be restored at any time.
type KeptHostname struct {
	Replica
	Hostname string `json:"hostname"`
}

// Key returns the record's key in the store.
func (k KeptHostname) Key() string { return KeyKeptHostname + k.String() }

// KeptHostnames returns the recorded names from this host's copy of the store. It skips a damaged record.
func KeptHostnames(ctx context.Context, s store.Store) (map[Replica]string, error) {
	pairs, _, err := s.Range(ctx, KeyKeptHostname, store.ReadLocal)

	names := map[Replica]string{}
	for _, p := range pairs {
		var kept KeptHostname
		if json.Unmarshal(p.Value, &kept) == nil {
			names[kept.Replica] = kept.Hostname
		}
	}
	return names, err
}

// maxHostname is the length of a label in DNS.
const maxHostname = 63

var notInHostname = regexp.MustCompile(`[^a-z0-9-]`)

// DefaultHostname returns compose's name for a replica's container, such as shop-mq-1. A global service's replica has the start of its
// node's ID for a number. A name that would be no valid host name is changed, and gets a hash that keeps it apart from others.
//
// Users' data is filed under these names, so the result must never change.
func DefaultHostname(stack string, r Replica) string {
	suffix := "-" + strconv.Itoa(r.Slot)
	if r.Global != "" {
		suffix = fmt.Sprintf("-%.12s", r.Global)
	}

	name := r.Service
	if service, inStack := strings.CutPrefix(name, stack+"_"); inStack {
		name = stack + "-" + service
	}
	if !notInHostname.MatchString(name) && len(name+suffix) <= maxHostname {
		return name + suffix
	}

	hash := sha256.Sum256([]byte(r.Service))
	suffix = fmt.Sprintf("-%x%s", hash[:3], suffix)
	name = notInHostname.ReplaceAllString(strings.ToLower(name), "-")
	return name[:min(len(name), maxHostname-len(suffix))] + suffix
}

// IsHostnameGiven reports whether the task's spec sets a host name, or takes that of the host or of another container.
func (t *Task) IsHostnameGiven() bool {
	isHostNetwork := func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost }
	sharesNetwork := t.Options.SharesNetwork || slices.ContainsFunc(t.Spec.Networks, isHostNetwork)
	sharesUTS := t.Options.Run != nil && t.Options.Run.HostConfig.UTSMode.IsHost()
	return t.Spec.ContainerSpec.Hostname != "" || sharesNetwork || sharesUTS
}
