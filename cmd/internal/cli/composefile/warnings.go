package composefile

import (
	"io"
	"slices"
	"sync"

	"github.com/sirupsen/logrus"
)

// logging guards logrus's standard logger, which is the only way that compose-go warns.
var logging sync.Mutex

// warningsOf returns what compose-go logs while f runs, sorted and without repetitions.
func warningsOf(f func()) []string {
	logging.Lock()
	defer logging.Unlock()

	log, c := logrus.StandardLogger(), &collector{}
	defer log.SetOutput(log.Out)
	defer log.ReplaceHooks(log.ReplaceHooks(logrus.LevelHooks{logrus.WarnLevel: {c}}))
	log.SetOutput(io.Discard)

	f()
	slices.Sort(c.messages)
	return slices.Compact(c.messages)
}

type collector struct{ messages []string }

// Levels implements logrus.Hook.
func (*collector) Levels() []logrus.Level { return []logrus.Level{logrus.WarnLevel} }

// Fire implements logrus.Hook.
func (c *collector) Fire(e *logrus.Entry) error {
	c.messages = append(c.messages, e.Message)
	return nil
}
