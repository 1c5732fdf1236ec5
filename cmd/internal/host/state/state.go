// Package state is this host's database, state.db: containers, local networks, volumes and reserved addresses. What all
// hosts share is in the cluster's store.
package state

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/minictl/minictl/cluster/store/boltfile"
	"github.com/minictl/minictl/cmd/internal/pkg/batch"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
)

// version is the schema's; a newer one is refused. See [DB.RaiseVersion].
//
//	meta
//	├── version     "7"
//	└── identity    this engine's ID, 64 hexadecimal digits
//	containers
//	└── <id>        JSON Container
//	networks
//	└── <id>        JSON Network, local networks only
//	volumes
//	└── <name>      JSON volume.Volume
//	reserves
//	└── <id>        JSON list of reserved addresses, by a global network's ID
//	debts
//	└── <id>        JSON pending delete for a plugin
//	ingress
//	└── ingress     JSON Endpoint: the host's own on the network of that name
//	arrivals
//	└── <id>        JSON receipt for volumes that were moved here or imported
const version = 7

// Bucket holds the records of one kind.
type Bucket string

// The buckets.
const (
	Containers     Bucket = "containers"
	Networks       Bucket = "networks"
	Volumes        Bucket = "volumes"
	Reserves       Bucket = "reserves"
	PendingDeletes Bucket = "debts"
	Ingress        Bucket = "ingress"
	Arrivals       Bucket = "arrivals"

	meta Bucket = "meta" // of the file itself
)

// Container is a container's record.
type Container struct {
	Spec   container.Spec `json:"spec"`
	Status Status         `json:"status"`
}

// Status is a container's current state, with its endpoints.
type Status struct {
	container.Status
	Endpoints []Endpoint `json:"endpoints,omitempty"`
	// Serves is the service whose traffic the container receives, or nil. It ends with the run.
	Serves *Service `json:"serves,omitempty"`
	// Listed holds, by network ID, the names of its service that lead to the container until it serves.
	Listed map[string][]string `json:"listed,omitempty"`
	// Devices is what CDI devices gave the last run. Their files may have changed since.
	Devices container.DeviceAccess `json:"devices,omitzero"`
	// AnnouncedRun is its task's status at a replica's last restart. Without a leader, nothing else remembers the count of attempts.
	AnnouncedRun *object.Status `json:"announcedRun,omitempty"`
}

// DB is an open state.db.
type DB struct {
	*boltfile.DB

	mu    sync.Mutex // held for a whole transaction; bbolt has one writer at a time anyway
	stale []string   // containers whose records the next transaction deletes
	added int        // the size of the new records in the present transaction, which bbolt counts only when it commits

	changes batch.Queue[*change, error]
}

// Open opens the file. It creates a missing one, and refuses a damaged or a newer one.
func Open(path string) (*DB, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	if err := notLost(path); err != nil {
		return nil, err
	}

	var db *bolt.DB
	broken := func(cause error) error { return damaged(path, cause) }
	err := boltfile.Unbroken(broken, func() (err error) {
		db, err = bolt.Open(path, 0o600, &bolt.Options{Timeout: time.Second, FreelistType: bolt.FreelistMapType})
		if err != nil && !errors.Is(err, bolterrors.ErrTimeout) && !errors.As(err, new(*os.PathError)) {
			err = broken(err)
		}
		return err
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("open %s: another daemon holds it", path)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}

	if err := boltfile.Unbroken(broken, func() error { return prepare(db) }); err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", path, err), boltfile.Unbroken(broken, db.Close))
	}

	s := &DB{DB: boltfile.New(db)}
	_ = boltfile.Unbroken(broken, func() error { return s.Room(0) }) // a full disk is reported by Add
	return s, nil
}

// prepare initialises the file or checks its version. It then reads every record, so that damage shows at the start.
func prepare(db *bolt.DB) error {
	err := db.Update(func(tx *bolt.Tx) error {
		for _, b := range []Bucket{meta, Containers, Networks, Volumes, Reserves, PendingDeletes, Ingress, Arrivals} {
			if _, err := tx.CreateBucketIfNotExists([]byte(b)); err != nil {
				return err
			}
		}

		about := tx.Bucket([]byte(meta))
		if stored := about.Get([]byte("version")); len(stored) > 0 {
			return checkVersion(string(stored))
		}
		if err := about.Put([]byte("identity"), []byte(NewID())); err != nil {
			return err
		}
		return about.Put([]byte("version"), []byte(strconv.Itoa(version)))
	})
	if err != nil {
		return err
	}

	return db.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error {
				if len(v) > 0 && v[0] == '{' && !json.Valid(v) {
					return damaged(db.Path(), fmt.Errorf("the record of %q is no JSON", k))
				}
				return nil
			})
		})
	})
}

// damaged says what the user can do about a file that cannot be trusted.
func damaged(path string, cause error) error {
	dir := shellword.Quote(filepath.Dir(path))
	return errdefs.ErrDataLoss.WithMessage(fmt.Sprintf("the file is damaged (%v).\n"+
		"It lists this host's containers, local networks and volumes. Restore it from a backup, or start without it:\n"+
		"    mkdir %[2]s/damaged && mv %[3]s %[2]s/containers %[2]s/damaged\n"+
		"This loses the host's containers. It keeps images, the cluster's networks, and the data below %[2]s/volumes", cause, dir, shellword.Quote(path)))
}

// notLost refuses to create a new file where containers' directories exist.
func notLost(path string) error {
	info, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil && info.Size() > 0 {
		return nil
	}

	kept, _ := os.ReadDir(filepath.Join(filepath.Dir(path), "containers"))
	if len(kept) == 0 {
		return nil // a first start, perhaps one that was cut short
	}
	what := "it is empty"
	if err != nil {
		what = "it is missing"
	}
	return fmt.Errorf("open %s: %w", path, damaged(path, fmt.Errorf("%s, and there have been %d containers", what, len(kept))))
}

// Identity returns this engine's ID.
func (s *DB) Identity() (id string, err error) {
	err = s.View(func(tx *bolt.Tx) error {
		id = string(tx.Bucket([]byte(meta)).Get([]byte("identity")))
		return nil
	})
	return id, err
}

// errUnchanged ends a transaction that has nothing to write, which saves its two syncs.
var errUnchanged = errors.New("nothing has changed")

// Update runs fn in a transaction, together with the deletions of DropContainer.
func (s *DB) Update(fn func(*bolt.Tx) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.added = 0
	err := s.DB.Update(func(tx *bolt.Tx) error {
		for _, id := range s.stale {
			if err := tx.Bucket([]byte(Containers)).Delete([]byte(id)); err != nil {
				return err
			}
		}
		return fn(tx)
	})
	if err == nil {
		s.stale = nil
	}
	return err
}

// change is a write of one record.
type change struct {
	apply func(*bolt.Tx) error // must have written nothing if it fails
	err   error
}

// commit runs apply in a transaction that it shares with concurrent calls, so that containers that start or end together also share
// their syncs. apply's failure does not affect the others.
func (s *DB) commit(apply func(*bolt.Tx) error) error {
	own := &change{apply: apply}
	err := s.changes.Do(own, func(all []*change) error {
		return s.Update(func(tx *bolt.Tx) error {
			outcome := errUnchanged
			for _, c := range all {
				if c.err = c.apply(tx); c.err == nil {
					outcome = nil
				}
			}
			return outcome
		})
	})

	// A record that seemed unchanged may have matched another call's write, so a failed commit counts for it too.
	for _, err := range []error{own.err, err} {
		if err != nil && !errors.Is(err, errUnchanged) {
			return err
		}
	}
	return nil
}

// DropContainer deletes a container's record with the next change, or at Close. It is for a record that the next daemon
// would delete too.
func (s *DB) DropContainer(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stale = append(s.stale, id)
}

// Close closes the file.
func (s *DB) Close() error {
	_ = s.Update(func(*bolt.Tx) error { // after a failure the next daemon deletes the dropped records
		if len(s.stale) == 0 {
			return errUnchanged
		}
		return nil
	})
	return s.DB.Close()
}

// Add writes a record that may be new. A new one is refused while the disk is full, a change of what is there is not.
func (s *DB) Add(bucket Bucket, id string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return s.commit(func(tx *bolt.Tx) error {
		in := tx.Bucket([]byte(bucket))
		if in.Get([]byte(id)) == nil {
			if err := s.Reserve(tx, s.added+len(b)); err != nil {
				return err
			}
			s.added += len(b)
		}
		return in.Put([]byte(id), b)
	})
}

// Put writes a record.
func (s *DB) Put(bucket Bucket, id string, v any) error {
	return s.Write(bucket, id, func() any { return v })
}

// Write stores the record that now returns. now is called inside the transaction, so the last writer stores the newest
// state. A record that is stored already costs no write.
func (s *DB) Write(bucket Bucket, id string, now func() any) error {
	return s.commit(func(tx *bolt.Tx) error {
		b, err := json.Marshal(now())
		if err != nil {
			return err
		}
		in := tx.Bucket([]byte(bucket))
		if bytes.Equal(in.Get([]byte(id)), b) {
			return errUnchanged
		}
		return in.Put([]byte(id), b)
	})
}

// Delete removes a record, if it is there.
func (s *DB) Delete(bucket Bucket, id string) error {
	return s.commit(func(tx *bolt.Tx) error { return tx.Bucket([]byte(bucket)).Delete([]byte(id)) })
}

// EachKey calls fn with every key and value of a bucket.
func (s *DB) EachKey(bucket Bucket, fn func(id string, value []byte) error) error {
	return s.View(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte(bucket)).ForEach(func(k, v []byte) error {
			if err := fn(string(k), v); err != nil {
				return fmt.Errorf("read %s %s: %w", bucket, k, err)
			}
			return nil
		})
	})
}

// Each decodes every value of a bucket; one that can't be read is an error that names it.
func Each[T any](s *DB, bucket Bucket, fn func(T)) error {
	return s.EachKey(bucket, func(_ string, value []byte) error {
		var t T
		if err := json.Unmarshal(value, &t); err != nil {
			return err
		}
		fn(t)
		return nil
	})
}

// NewID returns 64 random hexadecimal digits, docker's form of an identity.
//
// The short form always has a letter: it becomes a container's hostname, and libc takes a name of digits alone for an address.
func NewID() string {
	for {
		var b [32]byte
		rand.Read(b[:]) // never fails (crypto/rand)
		id := hex.EncodeToString(b[:])
		if strings.ContainsAny(ShortID(id), "abcdef") {
			return id
		}
	}
}

// ShortID returns as much of an ID as users are shown.
func ShortID(id string) string { return id[:min(12, len(id))] }
