package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store/atomicfile"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
)

// format is the version of a record, and of the repositories that it refers to.
const format = 1

const recordExt = ".json"

// record is a copy. Writing it is the commit point.
type record struct {
	Format   int       `json:"format"`
	ID       string    `json:"id"`
	Number   int       `json:"number"` // see object.Kept
	Time     time.Time `json:"time"`
	Source   string    `json:"source"`
	Replaced bool      `json:"replaced,omitempty"`
	Parts    []part    `json:"volumes"`
}

// part is one volume of a copy.
type part struct {
	volume.Volume
	Version int   `json:"version"` // in its repository
	Size    int64 `json:"size"`
	Added   int64 `json:"added"`
}

func (r *record) part(name string) *part {
	if i := slices.IndexFunc(r.Parts, func(p part) bool { return p.Name == name }); i >= 0 {
		return &r.Parts[i]
	}
	return nil
}

// shelf is the directory of the copies that a host keeps: a record for each, and a repository for each volume's lineage.
type shelf struct {
	dir     string
	log     *slog.Logger
	changed func(volume string)
	unread  error // of a record, which may need any version: nothing is swept, and so nothing added

	mu       sync.Mutex
	records  []*record // the newest first
	borrowed map[*record]int
	repos    map[mirror.Repository]*repository
}

type repository struct {
	mirror.Repository
	turn     chan struct{} // full while a version is added or swept
	verified time.Time     // guarded by turn
}

func openShelf(dir string, log *slog.Logger, changed func(volume string)) (*shelf, error) {
	s := &shelf{dir: dir, log: log, changed: changed, borrowed: map[*record]int{}, repos: map[mirror.Repository]*repository{}}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	for _, f := range files {
		if f.IsDir() || !strings.HasSuffix(f.Name(), recordExt) {
			continue
		}

		path := filepath.Join(dir, f.Name())
		r, err := readRecord(path)
		if err != nil {
			s.unread = fmt.Errorf("cannot read the record of a copy, %s: %w; remove that file there, and restart the daemon", path, err)
			log.Error("this host takes no more copies", "err", s.unread)
			continue
		}
		s.records = append(s.records, r)
	}
	slices.SortFunc(s.records, func(a, b *record) int { return cmp.Compare(b.Number, a.Number) })
	return s, nil
}

func readRecord(path string) (*record, error) {
	r := new(record)
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, r)
	}
	if err == nil && r.Format != format {
		err = fmt.Errorf("it has format %d, and this release knows only %d", r.Format, format)
	}
	return r, err
}

// path returns a volume's repository. Its name begins with the volume's, for people.
func (s *shelf) path(v volume.Volume) mirror.Repository {
	sum := sha256.Sum256([]byte(v.Name + "/" + volume.Lineage(v.ID)))
	return mirror.Repository(filepath.Join(s.dir, fmt.Sprintf("%.200s@%x", v.Name, sum[:12])))
}

func (s *shelf) recordPath(r *record) string { return filepath.Join(s.dir, r.ID+recordExt) }

// lock waits for the turn at a volume's repository. Lock several in the order of their names.
func (s *shelf) lock(ctx context.Context, v volume.Volume) (*repository, error) {
	if s.unread != nil {
		return nil, s.unread
	}
	return s.lockPath(ctx, s.path(v))
}

func (s *shelf) lockPath(ctx context.Context, path mirror.Repository) (*repository, error) {
	s.mu.Lock()
	repo := cmp.Or(s.repos[path], &repository{Repository: path, turn: make(chan struct{}, 1)})
	s.repos[path] = repo
	s.mu.Unlock()

	select {
	case repo.turn <- struct{}{}:
		return repo, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// unlock frees what no copy needs, and ends the turn.
func (s *shelf) unlock(ctx context.Context, repo *repository) {
	defer func() { <-repo.turn }()
	if s.unread != nil {
		return
	}

	s.mu.Lock()
	keep := s.versions(repo, slices.AppendSeq(slices.Clone(s.records), maps.Keys(s.borrowed)))
	s.mu.Unlock()

	if err := repo.Sweep(ctx, keep); err != nil && ctx.Err() == nil {
		s.log.Error("free the space of old copies", "path", repo.Repository, "err", err)
	}
}

func (s *shelf) versions(repo *repository, of []*record) (all []int) {
	for _, r := range of {
		for _, p := range r.Parts {
			if s.path(p.Volume) == repo.Repository {
				all = append(all, p.Version)
			}
		}
	}
	return all
}

// lastVersion returns that of a repository's newest copy, or 0.
func (s *shelf) lastVersion(repo *repository) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.versions(repo, s.records)...)
}

// tidy sweeps all repositories.
func (s *shelf) tidy(ctx context.Context) {
	files, _ := os.ReadDir(s.dir) // it has just been read
	for _, f := range files {
		if f.IsDir() && strings.Contains(f.Name(), "@") {
			s.sweep(ctx, mirror.Repository(filepath.Join(s.dir, f.Name())))
		}
	}
}

func (s *shelf) sweep(ctx context.Context, path mirror.Repository) {
	if repo, err := s.lockPath(ctx, path); err == nil {
		s.unlock(ctx, repo)
	}
}

// add commits a copy, whose repositories are locked. Its number is raised above this host's others. Then add drops the copies
// of which each volume has keep newer ones.
func (s *shelf) add(r *record, keep int) error {
	defer s.announce(r.Parts)
	s.mu.Lock()
	defer s.mu.Unlock()

	if r.Format = format; len(s.records) > 0 {
		r.Number = max(r.Number, s.records[0].Number+1)
	}
	b, err := json.Marshal(r)
	if err == nil {
		err = atomicfile.Write(s.recordPath(r), b)
	}
	if err != nil {
		return err
	}

	s.records = slices.Insert(s.records, 0, r)
	if r.Replaced {
		return nil
	}

	newer := map[mirror.Repository]int{}
	for _, p := range r.Parts {
		newer[s.path(p.Volume)] = 0
	}
	return s.drop(func(old *record) bool {
		expired := !old.Replaced
		for _, p := range old.Parts {
			n, covered := newer[s.path(p.Volume)]
			if expired = expired && covered && n >= keep; covered && !old.Replaced {
				newer[s.path(p.Volume)]++
			}
		}
		return expired
	})
}

// drop deletes records, for good: one that came back after a power cut would lack its blocks. s.mu must be held.
func (s *shelf) drop(which func(*record) bool) (err error) {
	before := len(s.records)
	s.records = slices.DeleteFunc(s.records, func(r *record) bool {
		if !which(r) {
			return false
		}
		failed := os.Remove(s.recordPath(r))
		err = errors.Join(err, failed)
		return failed == nil
	})
	if len(s.records) == before {
		return err
	}

	dir, opened := os.Open(s.dir)
	if opened != nil {
		return errors.Join(err, opened)
	}
	return errors.Join(err, dir.Sync(), dir.Close())
}

// remove deletes copies, and frees their space.
func (s *shelf) remove(ctx context.Context, ids []string) error {
	var parts []part
	s.mu.Lock()
	err := s.drop(func(r *record) bool {
		if !slices.Contains(ids, r.ID) {
			return false
		}
		parts = append(parts, r.Parts...)
		return true
	})
	s.mu.Unlock()

	s.announce(parts)
	s.sweepParts(ctx, parts)
	return err
}

func (s *shelf) announce(parts []part) {
	for _, p := range parts {
		s.changed(p.Name)
	}
}

func (s *shelf) sweepParts(ctx context.Context, parts []part) {
	swept := map[mirror.Repository]bool{}
	for _, p := range parts {
		if path := s.path(p.Volume); !swept[path] {
			swept[path] = true
			s.sweep(ctx, path)
		}
	}
}

// borrow returns a copy, whose data stays until giveBack is called.
func (s *shelf) borrow(ctx context.Context, id string) (r *record, giveBack func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	i := slices.IndexFunc(s.records, func(r *record) bool { return r.ID == id })
	if i < 0 {
		return nil, nil, apierror.NotFound("that copy has just been removed")
	}

	r = s.records[i]
	s.borrowed[r]++
	return r, func() {
		s.mu.Lock()
		if s.borrowed[r]--; s.borrowed[r] == 0 {
			delete(s.borrowed, r)
		}
		dropped := !slices.Contains(s.records, r)
		s.mu.Unlock()

		if dropped {
			s.sweepParts(context.WithoutCancel(ctx), r.Parts)
		}
	}, nil
}

// list returns the copies of the named volume, or of all, the newest first.
func (s *shelf) list(name string) (all []object.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, r := range s.records {
		for _, p := range r.Parts {
			if name != "" && p.Name != name {
				continue
			}

			c := api.VolumeCopy{ID: r.ID, Volume: p.Name, Time: r.Time, Source: r.Source, Size: p.Size, Added: p.Added, Replaced: r.Replaced}
			for _, other := range r.Parts {
				if other.Name != p.Name {
					c.With = append(c.With, other.Name)
				}
			}
			all = append(all, object.Snapshot{VolumeCopy: c, InstanceID: p.ID, Count: 1, Number: r.Number})
		}
	}
	return all
}

// newest sums up copies, which are sorted, by lineage. What a restore has replaced stands for them only if there is nothing else.
func newest(all []object.Snapshot) (out []object.Snapshot) {
	at := map[data]int{}
	for _, k := range all {
		i, seen := at[dataOf(k)]
		if !seen {
			at[dataOf(k)], out = len(out), append(out, k)
			continue
		}

		count := out[i].Count + k.Count
		if out[i].Replaced && !k.Replaced {
			out[i] = k
		}
		out[i].Count = count
	}
	return out
}
