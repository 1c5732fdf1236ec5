package worker

import "testing"

func TestBuffersFitTheirMessages(t *testing.T) {
	pool := newBufferPool()
	for _, size := range []int{32<<10 + 8, 128<<10 + 50, 1<<20 - 8} {
		if buffer := pool.Get(size); cap(*buffer) > 2*size {
			t.Errorf("a message of %d bytes gets a buffer of %d", size, cap(*buffer))
		}
	}
}
