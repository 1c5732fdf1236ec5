package site

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// planRecords plans the store writes for the saved records, and resolves conflicts with this cluster's own records. It
// skips networks, which restoreObjects recreates.
func (p *Plan) planRecords() error {
	own := map[string][]byte{}
	for _, record := range p.present.Records {
		own[record.Key] = record.Value
	}

	for _, record := range p.manifest.Records {
		put, err := p.hosts.rewrite(record)
		if err != nil {
			return err
		}
		kind := p.present.Kinds.Of(record.Key)
		ownValue, exists := own[record.Key]
		name := kind.Noun + " " + kind.Object(store.Pair{Key: record.Key, Value: record.Value}).Name

		switch {
		case keyspace.Kind(record.Key) == keyspace.NetworkPrefix:
			continue
		case !exists:
		case p.hasBegunServices || bytes.Equal(ownValue, put.Value):
			continue
		case record.Key == object.KeyEdge || record.Key == object.KeySettings:
			if put.Value, err = mergeSettings(put.Value, ownValue); err != nil {
				return fmt.Errorf("read %s: %w", record.Key, err)
			}
		case kind.Leave == kinds.Kept: // a user has created this cluster's record
			p.notef("This cluster keeps its own %s.", name)
			continue
		default:
			p.notef("The backup replaces this cluster's %s.", name)
		}
		p.writes = append(p.writes, put)
	}
	return nil
}

// mergeSettings overlays the saved settings with the new cluster's own, such as the one from node add --acme-email.
func mergeSettings(saved, own []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	if err := errors.Join(json.Unmarshal(saved, &fields), json.Unmarshal(own, &fields)); err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}

// rewrite returns the write that restores a record, with the successors in place of the lost hosts.
func (h hostMap) rewrite(record Record) (store.Op, error) {
	switch keyspace.Kind(record.Key) {
	case object.KeyStack:
		return rewriteJSON(record, h.rewriteStack)
	case object.KeySchedule:
		return rewriteJSON(record, h.rewriteSchedule)
	case object.KeyKeptHostname:
		return h.rewriteKeptHostname(record)
	case object.KeyRelease:
		release, err := object.Unpack[object.Release](record.Value)
		if err != nil {
			return store.Op{}, fmt.Errorf("read %s: %w", record.Key, err)
		}
		h.rewriteRelease(release)
		return object.Pack(record.Key, release)
	}
	return store.Op{Key: record.Key, Value: record.Value}, nil
}

func rewriteJSON[T any](record Record, change func(*T)) (store.Op, error) {
	value := new(T)
	if err := json.Unmarshal(record.Value, value); err != nil {
		return store.Op{}, fmt.Errorf("read %s: %w", record.Key, err)
	}
	change(value)
	return object.Put(record.Key, value)
}

func (h hostMap) rewriteStack(stack *api.Stack) {
	const interrupted = "the cluster was restored from a backup that was taken during this rollout"

	stack.Home = h.rename(stack.Home)
	stack.FirstHost = h.rename(stack.FirstHost)
	for i := range stack.Left {
		h.rewriteConstraints(&stack.Left[i])
	}
	for i := range stack.Releases {
		release := &stack.Releases[i]
		release.Copies = nil // they were on the lost hosts
		if !release.State.Ended() {
			release.State = api.ReleaseFailed
			release.Error = interrupted
		}
	}
	if stack.HasActiveRollout() {
		stack.Rollout.State = api.ReleaseFailed
		stack.Rollout.Error = interrupted
	}
}

func (h hostMap) rewriteRelease(release *object.Release) {
	release.Home = h.rename(release.Home)
	for i := range release.Services {
		h.rewriteConstraints(&release.Services[i].Spec)
	}
	for i, sched := range release.Schedules {
		release.Schedules[i].To = h.soleSuccessorOf(sched.To).Name()
	}
}

// rewriteKeptHostname passes the host name of a global service's replica on to the replica on its host's successor.
func (h hostMap) rewriteKeptHostname(record Record) (store.Op, error) {
	var kept object.KeptHostname
	if err := json.Unmarshal(record.Value, &kept); err != nil {
		return store.Op{}, fmt.Errorf("read %s: %w", record.Key, err)
	}
	if kept.Global != "" {
		kept.Global = cmp.Or(h.soleSuccessorOf(kept.Global).ID, kept.Global)
	}
	return object.Put(kept.Key(), kept)
}

// rewriteSchedule maps a volume's copy schedule to the new hosts, and resets its status. If the destination host has no
// successor of its own, the destination is cleared, so that minictl chooses one.
func (h hostMap) rewriteSchedule(sched *object.Schedule) {
	backupHost := h.soleSuccessorOf(sched.BackupHost)
	sched.BackupHost = backupHost.ID
	sched.To = backupHost.Name()
	sched.Local = sched.Local && backupHost.ID != ""
	sched.Node = h.successorOf(sched.Node).ID
	sched.Since = time.Now().UTC()
	sched.Failure = ""
	sched.Copied = ""
}
