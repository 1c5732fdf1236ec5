package clones

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/runtime/atomicfile"
)

const (
	// maxCopies limits the clones of one member that are saved, and that Copies lists.
	maxCopies = 16
	// namedFor is how long Copies lists a clone after its last message, so a deleted clone disappears by itself. A
	// running clone reports itself once every confessEvery.
	namedFor = 3 * confessEvery
)

// Clone is a running machine that was started from a copy of a member's disk.
type Clone struct {
	Of   node.ID
	Addr netip.Addr // that it calls from
}

// Copies returns the clones that have reported themselves recently, sorted.
func (g *Guard) Copies() []Clone {
	members, m := g.cfg.Local.Known(), g.memory

	m.mu.Lock()
	defer m.mu.Unlock()

	m.expire(members)
	return slices.SortedFunc(maps.Keys(m.heard), func(a, b Clone) int { return cmp.Or(cmp.Compare(a.Of, b.Of), a.Addr.Compare(b.Addr)) })
}

// file is the content of machine.json.
type file struct {
	Own    machine.Marks               `json:"own"`
	Copies map[node.ID][]machine.Marks `json:"copies,omitempty"` // the oldest first
}

// memory holds the hardware identifiers (marks) of this machine and of known clones. It is local, and needs no leader.
type memory struct {
	path string
	log  *slog.Logger

	mu    sync.Mutex
	file  file
	heard map[Clone]time.Time // when each clone last reported itself
}

func load(path string, log *slog.Logger) *memory {
	m := &memory{path: path, log: log, heard: map[Clone]time.Time{}}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &m.file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read this machine's marks; taking them anew", "file", path, "err", err)
	}

	if m.file.Copies == nil {
		m.file.Copies = map[node.ID][]machine.Marks{}
	}
	return m
}

// save writes the file. After a failure the data stays in effect until the daemon exits. The caller holds m.mu.
func (m *memory) save() {
	b, err := json.Marshal(m.file)
	if err == nil {
		err = atomicfile.Write(m.path, b)
	}
	if err != nil {
		m.log.Warn("cannot save the marks of machines", "err", err)
	}
}

func (m *memory) own() machine.Marks {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.file.Own
}

// settle records the marks of the machine that this disk belongs to.
func (m *memory) settle(now machine.Marks) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if len(now.Cards) == 0 && !now.Differ(m.file.Own) {
		now.Cards = m.file.Own.Cards // keep the saved MAC addresses: the network drivers may not be loaded yet
	}
	if !reflect.DeepEqual(now, m.file.Own) {
		m.file.Own = now
		m.save()
	}
}

func sameAs(marks machine.Marks) func(machine.Marks) bool {
	return func(o machine.Marks) bool { return !marks.Differ(o) }
}

func (m *memory) knows(of node.ID, marks machine.Marks) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.file.Copies[of], sameAs(marks))
}

// hear records a clone, and reports whether it is new. Its marks are saved only if they differ from the original's.
func (m *memory) hear(of node.ID, from netip.Addr, q machine.Inquiry, members map[node.ID]node.Node) (news bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.expire(members)
	others := 0
	for c := range m.heard {
		if c.Of == of && c.Addr != from {
			others++
		}
	}
	if others >= maxCopies {
		return false
	}

	_, known := m.heard[Clone{of, from}]
	m.heard[Clone{of, from}] = time.Now()

	// Foreign means that the clone's hardware differs from the original's. Only the newest maxCopies entries are kept.
	if list := m.file.Copies[of]; q.Foreign && !slices.ContainsFunc(list, sameAs(q.Marks)) {
		m.file.Copies[of] = append(list[max(len(list)+1-maxCopies, 0):], q.Marks)
		m.save()
	}
	return !known
}

// expire drops the clones of former members, and stops listing silent clones. The caller holds m.mu.
func (m *memory) expire(members map[node.ID]node.Node) {
	maps.DeleteFunc(m.heard, func(c Clone, at time.Time) bool { return members[c.Of].ID == "" || time.Since(at) > namedFor })
	maps.DeleteFunc(m.file.Copies, func(of node.ID, _ []machine.Marks) bool { return members[of].ID == "" })
}

// forget drops a machine that is no longer a clone.
func (m *memory) forget(of node.ID, from netip.Addr, marks machine.Marks) {
	m.mu.Lock()
	defer m.mu.Unlock()

	delete(m.heard, Clone{of, from})
	if list := m.file.Copies[of]; slices.ContainsFunc(list, sameAs(marks)) {
		m.file.Copies[of] = slices.DeleteFunc(list, sameAs(marks))
		m.save()
	}
}
