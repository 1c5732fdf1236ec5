package lab

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
)

// Program implements TB outside of tests. The program's main must call [Reexec] first and do its work in Run. The zero
// value is ready and safe for concurrent use, but only the goroutine started by Run may call Fatalf.
type Program struct {
	// Log, if set, receives log messages, including the dump of a failed lab.
	Log func(text string)
	// Interrupt, when closed, makes Run clean up without waiting for fn.
	Interrupt <-chan struct{}

	mu       sync.Mutex
	cleanups []func()
	failure  error
}

// Run calls fn and then the cleanups in reverse order. It returns fn's error joined with those from Errorf and Fatalf.
func (p *Program) Run(fn func() error) error {
	select {
	case <-background(func() {
		if err := fn(); err != nil {
			p.fail(err)
		}
	}):
	case <-p.Interrupt:
	}

	for {
		p.mu.Lock()
		rest := p.cleanups
		p.cleanups = nil
		p.mu.Unlock()
		if len(rest) == 0 {
			break
		}
		for _, c := range slices.Backward(rest) {
			<-background(c)
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failure
}

// background runs fn in its own goroutine, which Fatalf may end.
func background(fn func()) (done <-chan struct{}) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		fn()
	}()
	return ended
}

func (p *Program) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failure = errors.Join(p.failure, err)
}

// Helper does nothing.
func (p *Program) Helper() {}

// Logf hands a message to Log.
func (p *Program) Logf(format string, a ...any) {
	if p.Log != nil {
		p.Log(fmt.Sprintf(format, a...))
	}
}

// Errorf records a failure.
func (p *Program) Errorf(format string, a ...any) { p.fail(fmt.Errorf(format, a...)) }

// Fatalf records a failure and ends the calling goroutine.
func (p *Program) Fatalf(format string, a ...any) {
	p.fail(fmt.Errorf(format, a...))
	runtime.Goexit()
}

// Failed reports whether a failure was recorded.
func (p *Program) Failed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failure != nil
}

// Cleanup registers fn to be called at the end of Run.
func (p *Program) Cleanup(fn func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cleanups = append(p.cleanups, fn)
}
