package leadership

import (
	"context"
	"log/slog"
	"time"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// electionPollInterval is how often each host reads the election record.
	electionPollInterval = 250 * time.Millisecond
	// challengeTimeout is how long a leader has to answer a challenge. After an answer, no host challenges the leader again
	// for the same time.
	challengeTimeout = 3 * time.Second
)

// Election chooses the leader among hosts that share an external store. Unlike the built-in raft store, an external
// store does not make one of the hosts a leader.
//
// One record in the store names the leader. A host that believes the leader to be dead marks the record as challenged.
// The leader answers by clearing the mark. If the mark stays for challengeTimeout, another host takes over. So hosts that
// reach the store but not each other still agree on the leader, and nothing is written while all is well.
type Election struct {
	Log   *slog.Logger
	Store store.Store
	// Node returns this host's ID, or "" if this host is not a candidate.
	Node func() string
	// Alive reports whether this host believes another host to be alive.
	Alive func(node string) bool
}

// electionRecord is the value of the key keyspace.ServiceElection.
type electionRecord struct {
	Leader     string `json:"node"` // the leader's host ID
	Challenged bool   `json:"challenged,omitempty"`
}

// IsLeader reports whether this host is the leader. The answer may lag behind the store.
func (e Election) IsLeader(ctx context.Context) bool {
	var record electionRecord
	_, err := store.GetJSON(ctx, e.Store, keyspace.ServiceElection, store.ReadLocal, &record)
	return err == nil && record.Leader != "" && record.Leader == e.Node()
}

// Run takes part in the election until ctx ends.
func (e Election) Run(ctx context.Context) {
	var lastVersion store.Cond // the record's key and revision at the previous poll
	var changedAt time.Time    // when this host saw the record change
	for range wait.Every(ctx, electionPollInterval) {
		var record electionRecord
		version, err := store.GetJSON(ctx, e.Store, keyspace.ServiceElection, store.ReadLocal, &record)

		// The record that the first poll finds counts as old, so a dead leader can be challenged at once. But if that record
		// has a challenge, the leader gets the full time to answer.
		isFirstPoll := lastVersion.Key == ""
		if version != lastVersion && (!isFirstPoll || record.Challenged) {
			changedAt = time.Now()
		}
		lastVersion = version
		if err != nil {
			continue
		}

		desired := e.desiredRecord(record, time.Since(changedAt))
		if desired == record {
			continue
		}
		if err := e.writeRecord(ctx, version, desired); err != nil {
			e.Log.Debug("cannot take part in the election of the services' leader; will retry", "err", err)
		}
	}
}

// desiredRecord returns the record that this host wants in the store. age is how long current has been unchanged.
func (e Election) desiredRecord(current electionRecord, age time.Duration) electionRecord {
	self := e.Node()
	switch {
	case self == "":
		// This host is not a candidate.
		return current
	case current.Leader == "" || current.Leader == self:
		// Become the first leader, or stay the leader. The latter clears any challenge.
		return electionRecord{Leader: self}
	case age < challengeTimeout:
		// The leader has only just written the record, or still has time to answer a challenge.
		return current
	case current.Challenged:
		// The leader has not answered in time. Take over.
		return electionRecord{Leader: self}
	case !e.Alive(current.Leader):
		return electionRecord{Leader: current.Leader, Challenged: true}
	}
	return current
}

// writeRecord replaces the election record, unless another host has changed the record since the given version.
func (e Election) writeRecord(ctx context.Context, version store.Cond, record electionRecord) error {
	ctx, cancel := context.WithTimeout(ctx, challengeTimeout)
	defer cancel()

	put, err := object.Put(version.Key, record)
	if err != nil {
		return err
	}
	_, err = e.Store.Txn(ctx, store.Txn{If: []store.Cond{version}, Then: []store.Op{put}})
	return err
}
