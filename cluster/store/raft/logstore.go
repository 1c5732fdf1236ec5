package raft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	hraft "github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/minictl/minictl/cluster/store/boltfile"
)

// The schema; doc.go draws it.
const (
	bucketVersion = "v1"
	bucketLog     = "log"
	bucketStable  = "stable"
	keyNode       = "node"
	keyApplied    = "applied"

	keyTerm     = "CurrentTerm"  // raft's name for its term
	keyVoteTerm = "LastVoteTerm" // for the term of its last vote
	keyVote     = "LastVoteCand" // and for the candidate of that vote
	keyRoom     = "room"         // a dummy key; see probe
)

// logStore implements raft's LogStore and StableStore in one bbolt file. StoreLogs is the only write on a transaction's
// critical path. Every record carries a checksum, which seal adds and unseal verifies.
type logStore struct {
	db      *boltfile.DB
	path    string
	applied func() uint64 // the index to be noted with the next entries

	observeCommit func(time.Duration) // see Config.ObserveCommit

	term     atomic.Uint64 // raft's term, if it has been set since the file was opened; every write saves it
	voteTerm atomic.Uint64 // the term of the vote that raft is about to save

	mu   sync.Mutex
	full error // set when a write found the disk full; cleared by the next stored entry
}

// anyNode makes openLog accept the file of whichever node.
const anyNode = ""

// openLog opens or creates the file and verifies all of it. Damage must surface here as an error, because raft panics
// when it cannot read an entry later.
//
// applied returns the last applied index, which is saved with each batch of entries.
func openLog(path, node string, applied func() uint64) (*logStore, error) {
	l := &logStore{path: path, applied: applied}
	if err := boltfile.Unbroken(l.damaged, l.open); err != nil { // Unbroken turns bbolt's panics into errors
		return nil, err
	}
	prepare := func() error { return l.prepare(node) }
	if err := errors.Join(boltfile.Unbroken(l.damaged, prepare), boltfile.Unbroken(l.damaged, l.verify)); err != nil {
		_ = l.db.Close()
		return nil, err
	}
	return l, nil
}

func (l *logStore) open() error {
	db, err := bolt.Open(l.path, 0o600, &bolt.Options{
		Timeout:      2 * time.Second, // enough for a predecessor that is just exiting
		FreelistType: bolt.FreelistMapType,
		// NoFreelistSync stays off: with it, bbolt walks all pages in a
		// goroutine of its own at open and a damaged one kills the process.
	})

	switch {
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("open %s: another daemon has it open; stop that one first: %w", l.path, errdefs.ErrFailedPrecondition)
	case errors.As(err, new(*os.PathError)):
		return fmt.Errorf("open store: %w", err)
	case err != nil:
		return l.damaged(err)
	}

	l.db = boltfile.New(db)
	return nil
}

// damaged returns the error for a corrupt file.
func (l *logStore) damaged(cause error) error {
	return fmt.Errorf("read %s: the file is damaged (%w); restore it from a backup, or move its directory away "+
		"and join the cluster again: %w", l.path, cause, errdefs.ErrDataLoss)
}

// prepare makes the buckets in a new file and checks that an old one is ours.
func (l *logStore) prepare(node string) error {
	return l.db.Update(func(tx *bolt.Tx) error {
		root := tx.Bucket([]byte(bucketVersion))
		if root == nil {
			if other, _ := tx.Cursor().First(); other != nil {
				return fmt.Errorf("open %s: it was written by another version (%q, this one knows %q); upgrade minictl on this host: %w",
					l.path, other, bucketVersion, errdefs.ErrFailedPrecondition)
			}
			return makeBuckets(tx, node)
		}

		if owner := root.Get([]byte(keyNode)); node != anyNode && string(owner) != node {
			return fmt.Errorf("open %s: it belongs to node %q, not to %q: %w", l.path, owner, node, errdefs.ErrFailedPrecondition)
		}
		if root.Bucket([]byte(bucketLog)) == nil || root.Bucket([]byte(bucketStable)) == nil {
			return l.damaged(errors.New("a bucket is missing"))
		}
		return nil
	})
}

func makeBuckets(tx *bolt.Tx, node string) error {
	root, err := tx.CreateBucket([]byte(bucketVersion))
	if err != nil {
		return err
	}
	_, err1 := root.CreateBucket([]byte(bucketLog))
	_, err2 := root.CreateBucket([]byte(bucketStable))
	return errors.Join(err1, err2, root.Put([]byte(keyNode), []byte(node)))
}

// verify reads every record: checksums hold and the log has no hole.
func (l *logStore) verify() error {
	return l.db.View(func(tx *bolt.Tx) error {
		var last uint64
		err := bucket(tx, bucketLog).ForEach(func(k, v []byte) error {
			var entry hraft.Log
			if err := decodeEntry(k, v, &entry); err != nil {
				return l.damaged(err)
			}
			if last != 0 && entry.Index != last+1 {
				return l.damaged(fmt.Errorf("entry %d follows entry %d", entry.Index, last))
			}
			last = entry.Index
			return nil
		})
		if err != nil {
			return err
		}

		return bucket(tx, bucketStable).ForEach(func(k, v []byte) error {
			if _, err := unseal(k, v); err != nil {
				return l.damaged(err)
			}
			return nil
		})
	})
}

// Close closes the file.
func (l *logStore) Close() error { return l.db.Close() }

func bucket(tx *bolt.Tx, name string) *bolt.Bucket {
	return tx.Bucket([]byte(bucketVersion)).Bucket([]byte(name))
}

// FirstIndex implements raft.LogStore.
func (l *logStore) FirstIndex() (uint64, error) {
	return l.end((*bolt.Cursor).First)
}

// LastIndex implements raft.LogStore.
func (l *logStore) LastIndex() (uint64, error) {
	return l.end((*bolt.Cursor).Last)
}

func (l *logStore) end(seek func(*bolt.Cursor) (k, v []byte)) (index uint64, err error) {
	err = l.db.View(func(tx *bolt.Tx) error {
		if k, _ := seek(bucket(tx, bucketLog).Cursor()); k != nil {
			index = binary.BigEndian.Uint64(k)
		}
		return nil
	})
	return index, err
}

// GetLog implements raft.LogStore.
func (l *logStore) GetLog(index uint64, entry *hraft.Log) error {
	return l.db.View(func(tx *bolt.Tx) error {
		k := indexKey(index)
		v := bucket(tx, bucketLog).Get(k)
		if v == nil {
			return hraft.ErrLogNotFound
		}
		if err := decodeEntry(k, v, entry); err != nil {
			return l.damaged(err)
		}
		return nil
	})
}

// StoreLog implements raft.LogStore.
func (l *logStore) StoreLog(entry *hraft.Log) error { return l.StoreLogs([]*hraft.Log{entry}) }

// StoreLogs implements raft.LogStore: one bbolt commit whatever the number.
func (l *logStore) StoreLogs(entries []*hraft.Log) error {
	err := l.write(func(tx *bolt.Tx) error {
		b := bucket(tx, bucketLog)
		b.FillPercent = 0.9 // indices only grow: leave little room in full pages
		if err := closeHole(b, entries[0].Index); err != nil {
			return err
		}
		for _, e := range entries {
			if err := b.Put(indexKey(e.Index), encodeEntry(e)); err != nil {
				return fmt.Errorf("write entry %d: %w", e.Index, err)
			}
		}
		return putApplied(tx, l.applied())
	})
	if err == nil {
		l.mu.Lock()
		l.full = nil
		l.mu.Unlock()
	}
	return err
}

// closeHole deletes all entries if there is a gap between the last entry and index next. A gap means that a snapshot
// was installed and the daemon stopped before raft removed the old entries. The snapshot covers them.
func closeHole(b *bolt.Bucket, next uint64) error {
	if k, _ := b.Cursor().Last(); k == nil || binary.BigEndian.Uint64(k)+1 >= next {
		return nil
	}
	return deleteTo(b, 0, next)
}

// IsMonotonic implements raft.MonotonicLogStore: raft removes the old entries
// when it installs a snapshot, so that a hole always means damage.
func (l *logStore) IsMonotonic() bool { return true }

// DeleteRange implements raft.LogStore.
func (l *logStore) DeleteRange(first, last uint64) error {
	return l.write(func(tx *bolt.Tx) error { return deleteTo(bucket(tx, bucketLog), first, last) })
}

func deleteTo(b *bolt.Bucket, first, last uint64) error {
	c := b.Cursor()
	// Seek again each time: a cursor is not valid after a deletion.
	for k, _ := c.Seek(indexKey(first)); k != nil && binary.BigEndian.Uint64(k) <= last; k, _ = c.Seek(indexKey(first)) {
		if err := b.Delete(k); err != nil {
			return fmt.Errorf("delete entry %d: %w", binary.BigEndian.Uint64(k), err)
		}
	}
	return nil
}

// SaveApplied records that entries up to index are committed, as StoreLogs also does. Raft does not persist its commit
// index, so a follower restarted without a leader would otherwise come up without those entries. An applied index is
// safe to save, because its entries are in the file and are never replaced.
func (l *logStore) SaveApplied(index uint64) error {
	return l.write(func(tx *bolt.Tx) error { return putApplied(tx, index) })
}

// Applied calls apply for each command known to be committed, starting at index first.
func (l *logStore) Applied(first uint64, apply func(*hraft.Log)) error {
	return l.db.View(func(tx *bolt.Tx) error {
		last := readApplied(tx)
		c := bucket(tx, bucketLog).Cursor()
		for k, v := c.Seek(indexKey(first)); k != nil; k, v = c.Next() {
			var entry hraft.Log
			if err := decodeEntry(k, v, &entry); err != nil {
				return l.damaged(err)
			}
			if entry.Index > last {
				break
			}
			if entry.Type == hraft.LogCommand {
				apply(&entry)
			}
		}
		return nil
	})
}

func readApplied(tx *bolt.Tx) uint64 {
	if v := tx.Bucket([]byte(bucketVersion)).Get([]byte(keyApplied)); len(v) == 8 {
		return binary.BigEndian.Uint64(v)
	}
	return 0 // wait for the leader's commit index
}

// putApplied raises the saved applied index.
func putApplied(tx *bolt.Tx, index uint64) error {
	if index <= readApplied(tx) {
		return nil
	}
	return tx.Bucket([]byte(bucketVersion)).Put([]byte(keyApplied), indexKey(index))
}

// Set implements raft.StableStore. It saves a vote's candidate together with the vote's term.
func (l *logStore) Set(key, val []byte) error {
	return l.write(func(tx *bolt.Tx) error {
		if string(key) == keyVote {
			if err := putNumber(tx, keyVoteTerm, l.voteTerm.Load()); err != nil {
				return err
			}
		}
		return bucket(tx, bucketStable).Put(key, seal(key, val))
	})
}

// putNumber saves one of raft's numbers, unless it is 0 or saved already.
func putNumber(tx *bolt.Tx, name string, number uint64) error {
	key := []byte(name)
	value := seal(key, indexKey(number))
	if number == 0 || bytes.Equal(bucket(tx, bucketStable).Get(key), value) {
		return nil
	}
	return bucket(tx, bucketStable).Put(key, value)
}

// write runs fn in one transaction, which also saves the term.
func (l *logStore) write(fn func(*bolt.Tx) error) error {
	var began time.Time
	err := l.db.Update(func(tx *bolt.Tx) error {
		began = time.Now()
		if err := putNumber(tx, keyTerm, l.term.Load()); err != nil {
			return err
		}
		return fn(tx)
	})

	if err == nil && l.observeCommit != nil {
		l.observeCommit(time.Since(began))
	}
	if errdefs.IsResourceExhausted(err) {
		l.mu.Lock()
		l.full = err
		l.mu.Unlock()
	}
	return err
}

// diskFullErr returns the disk-full error of a write since the last stored entry, or nil.
func (l *logStore) diskFullErr() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.full
}

// probe fails if the disk is full now.
func (l *logStore) probe() error { return l.Set([]byte(keyRoom), nil) }

// Get implements raft.StableStore; an absent key is an empty value.
func (l *logStore) Get(key []byte) (val []byte, err error) {
	err = l.db.View(func(tx *bolt.Tx) error {
		if v := bucket(tx, bucketStable).Get(key); v != nil {
			val, err = unseal(key, v)
			val = slices.Clone(val) // bbolt's memory ends with the transaction
		}
		return err
	})
	return val, err
}

// SetUint64 implements raft.StableStore. Raft saves a vote in three calls: the new term, the vote's term, and the candidate. Only the
// last call writes, because three commits on a slow disk outlast an election. Besides, raft panics if it cannot save its term, and a
// full disk must not kill the daemon.
//
// That is safe: a host that loses a term in a crash has neither voted nor stored an entry in it.
func (l *logStore) SetUint64(key []byte, val uint64) error {
	switch string(key) {
	case keyTerm:
		l.term.Store(val)
	case keyVoteTerm:
		l.voteTerm.Store(val)
	default:
		return l.Set(key, indexKey(val))
	}
	return nil
}

// GetUint64 implements raft.StableStore; an absent key is 0.
func (l *logStore) GetUint64(key []byte) (uint64, error) {
	if term := l.term.Load(); term != 0 && string(key) == keyTerm {
		return term, nil
	}
	v, err := l.Get(key)
	if err != nil || len(v) == 0 {
		return 0, err
	}
	if len(v) != 8 {
		return 0, l.damaged(fmt.Errorf("%q is %d bytes, not a number", key, len(v)))
	}
	return binary.BigEndian.Uint64(v), nil
}
