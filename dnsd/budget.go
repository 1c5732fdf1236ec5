package dnsd

import "sync"

// maxForwarded limits the forwarded queries in flight for all containers together. Each holds up to three sockets and
// about 20 kB, for at most exchangeTimeout.
const maxForwarded = 2048

// budget divides maxForwarded fairly: a container may have as many queries in flight as there are slots left. One heavy
// user gets half, which is docker's limit, two get a third each, and there is always room for the next.
type budget struct {
	mu   sync.Mutex
	used int
}

// acquire takes a slot for the client whose counter is own, and reports whether it succeeded. The caller must release
// it.
func (b *budget) acquire(own *int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if *own >= maxForwarded-b.used {
		return false
	}
	*own++
	b.used++
	return true
}

func (b *budget) release(own *int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	*own--
	b.used--
}
