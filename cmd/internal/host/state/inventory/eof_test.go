package inventory

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/minictl/minictl/runtime/ctrd"
)

// drained is the stream of a process that has closed its output.
type drained struct{ ctrd.Stream }

func (drained) Read([]byte) (int, error) { return 0, io.EOF }
func (drained) Close() error             { return nil }

func TestStreamLastsUntilExit(t *testing.T) {
	for name, end := range map[string]func(*Container, ctrd.Stream){
		"exit":         func(c *Container, _ ctrd.Stream) { c.Exited() },
		"failed start": func(c *Container, _ ctrd.Stream) { c.StartFailed(errors.New("no")) },
		"detach":       func(_ *Container, s ctrd.Stream) { s.Close() },
	} {
		synctest.Test(t, func(t *testing.T) {
			c, task := &Container{}, &ctrd.Task{}
			c.SetTask(task)
			_, _ = io.ReadAll(c.UntilExit(&ctrd.Task{}, drained{})) // an earlier run's does not wait for this one

			s, read := c.UntilExit(task, drained{}), make(chan error, 1)
			go func() {
				_, err := io.ReadAll(s)
				read <- err
			}()
			if synctest.Wait(); len(read) > 0 {
				t.Errorf("the stream ended before the %s", name)
			}

			end(c, s)
			if err := <-read; err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
