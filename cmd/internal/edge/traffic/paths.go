package traffic

import (
	"hash/fnv"
	"sync/atomic"
)

// pathSlots is how many paths are remembered as working, and as failing. A new path may displace another.
const pathSlots = 256

// Paths decides which of a route's failed requests count as signs of an outage. Not all do: a crawler may keep
// requesting a page that has never worked. Paths stores only hashes. The zero value is ready for use.
type Paths struct {
	anyWorked      atomic.Bool
	worked, failed [pathSlots]atomic.Uint32
}

// hashOf never returns 0, which is an empty slot.
func hashOf(method, path string) uint32 {
	hash := fnv.New32a()
	hash.Write([]byte(method))
	hash.Write([]byte(path))
	return max(1, hash.Sum32())
}

// Worked records a successful request. It does not evict a path that used to work and now fails, because that path
// could not regain its slot, and its failures would stop counting.
func (p *Paths) Worked(method, path string) {
	hash := hashOf(method, path)
	worked, failed := &p.worked[hash%pathSlots], &p.failed[hash%pathSlots]
	if failed.Load() == hash {
		failed.Store(0)
	}

	previous := worked.Load()
	isBroken := previous != 0 && previous == failed.Load()
	if previous != hash && !isBroken {
		worked.Store(hash)
		p.anyWorked.Store(true)
	}
}

// HasWorked reports whether such a request is known to have succeeded.
func (p *Paths) HasWorked(method, path string) bool {
	hash := hashOf(method, path)
	return p.worked[hash%pathSlots].Load() == hash
}

// Failed records a failed request, and reports whether the failure counts. A path that used to work always counts, and
// any other path only the first time. Until some request has succeeded, every failure counts.
func (p *Paths) Failed(method, path string) (counts bool) {
	hash := hashOf(method, path)
	isFirstFailure := p.failed[hash%pathSlots].Swap(hash) != hash
	return isFirstFailure || p.HasWorked(method, path) || !p.anyWorked.Load()
}
