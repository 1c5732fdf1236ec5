package feed

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/cluster/store/raft"
)

// The calls that a worker makes to managers. streamFeed streams the part of the store that the worker may see.
// callStatus finds out who leads. callBarrier returns the leader's revision, which an up-to-date read waits for.
var (
	streamFeed  = rpc.Stream[request]{Name: "stream/feed", Callers: rpc.Members}
	callStatus  = rpc.Call[struct{}, Status]{Name: "feed-status", Callers: rpc.Members, Idempotent: true}
	callBarrier = rpc.Call[struct{}, store.Revision]{Name: "feed-barrier", Callers: rpc.Members, Idempotent: true}
)

// heartbeat is the longest pause between two updates. With many workers, heartbeats are most of an idle leader's work.
// So in a cluster of more than raft.MaxVoters hosts, workers ask for slowBeat.
const (
	heartbeat = 400 * time.Millisecond
	slowBeat  = 2 * time.Second
)

// request opens a stream.
type request struct {
	Key   keyring.Key `json:"key"`   // the manager encrypts the worker's secrets with it
	Index uint64      `json:"index"` // the worker has this state, and must not get an older one

	At history.Position `json:"at,omitzero"` // identifies the transactions that have led to the worker's state

	Slow bool `json:"slow,omitempty"` // asks for slowBeat
}

// beat returns the longest pause that the worker expects.
func (r request) beat() time.Duration {
	if r.Slow {
		return slowBeat
	}
	return heartbeat
}

// Status is a manager's report of its own copy of the store.
type Status struct {
	Index uint64      `json:"index"` // the index of the last applied transaction
	Leads bool        `json:"leads,omitempty"`
	Term  uint64      `json:"term,omitempty"`
	Peers []raft.Peer `json:"peers,omitempty"`
}

// update is one JSON line of a stream. The first update holds the whole state, and each later update only the changes.
// Likewise, Peers is omitted while it is unchanged.
type update struct {
	Status
	Rev store.Revision `json:"rev"`
	Put []store.Pair   `json:"put,omitempty"`
	Del []string       `json:"del,omitempty"`

	At history.Position `json:"at,omitzero"` // zero in a heartbeat
}

// diff returns the puts and deletions that turn was into now. Both must be sorted by key. A value can change without
// its revision, because a worker's filtered view of one key depends on other keys.
func diff(was, now []store.Pair) (put []store.Pair, del []string) {
	for len(was) > 0 || len(now) > 0 {
		switch {
		case len(now) == 0 || len(was) > 0 && was[0].Key < now[0].Key:
			del, was = append(del, was[0].Key), was[1:]
		case len(was) == 0 || now[0].Key < was[0].Key:
			put, now = append(put, now[0]), now[1:]
		default:
			if was[0].Rev != now[0].Rev || !bytes.Equal(was[0].Value, now[0].Value) {
				put = append(put, now[0])
			}
			was, now = was[1:], now[1:]
		}
	}
	return put, del
}

// apply applies the update to pairs, which must be sorted by key. It reuses the slice's memory.
func (u update) apply(pairs []store.Pair) []store.Pair {
	find := func(key string) (int, bool) {
		return slices.BinarySearchFunc(pairs, key, func(p store.Pair, key string) int { return strings.Compare(p.Key, key) })
	}

	for _, key := range u.Del {
		if i, ok := find(key); ok {
			pairs = slices.Delete(pairs, i, i+1)
		}
	}

	for _, p := range u.Put {
		if i, ok := find(p.Key); ok {
			pairs[i] = p
		} else {
			pairs = slices.Insert(pairs, i, p)
		}
	}
	return pairs
}
