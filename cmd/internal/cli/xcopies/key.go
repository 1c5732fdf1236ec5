// Package xcopies is the key x-copies, with which a compose or stack file has a volume copied regularly. It reads the key, and
// plans what a deploy does to the cluster's schedules.
package xcopies

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/duration"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// Key stands in the declaration of a volume.
const Key = "x-copies"

// Misplaced is the advice for a key that Resembles Key, where it has no effect.
const Misplaced = "it has no effect: write " + Key + " on a volume of the file's own volumes section"

// Resembles reports whether a key is Key or a slip for it. Loaders take any key that begins with x-.
func Resembles(key string) bool {
	return key == "x-copy" || typo.Nearest(key, []string{Key}) != ""
}

// IsOff reports whether the key's value is false, which keeps a volume or a mount out of copies and backups. The value is a string if it
// came from a variable.
func IsOff(value any) bool { return value == false || value == "false" }

// Volume is a declaration with the key.
type Volume struct {
	Name   string // the real one
	Type   string // of its driver_opts
	Unused bool   // no service that is being deployed mounts it
	Value  any    // of the key, as YAML has it
}

// Wish is the schedule that a file asks for.
type Wish struct {
	api.CopySchedule
	Unused bool
}

// Problem is a mistake in the key's value.
type Problem struct {
	Path []string // from Key on
	Text string
}

// Read returns what a declaration asks for, and all that is wrong with it.
func Read(v Volume) (w Wish, problems []Problem) {
	w.Volume, w.Unused = v.Name, v.Unused
	refuse := func(text string, below ...string) {
		problems = append(problems, Problem{append([]string{Key}, below...), text})
	}

	switch {
	case slices.Contains([]string{"tmpfs", "nfs", "nfs4", "cifs", "smb3"}, v.Type):
		refuse("a volume of type " + v.Type + " is not on a host's disks, and cannot be copied: leave this out")
	case strings.Contains(v.Name, "{{"):
		refuse(v.Name + " stands for several volumes: schedule each with minictl volume copy VOLUME --every")
	}

	keys, _ := v.Value.(map[string]any)
	if _, has := keys["every"]; !has {
		refuse("it needs an interval: write {every: 15m}")
	}

	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if err := w.set(key, keys[key]); err != nil {
			refuse(err.Error(), key)
		}
	}
	return w, problems
}

// set goes by a value's text, because a number is a string if it was quoted or came from a variable.
func (w *Wish) set(key string, value any) (err error) {
	var text string
	switch value.(type) {
	case nil:
	case map[string]any, []any:
		return errors.New("it takes a single value")
	default:
		text = strings.TrimSpace(fmt.Sprint(value))
	}

	switch key {
	case "every":
		if w.Every, err = duration.Parse(text); err != nil {
			return fmt.Errorf("invalid interval %q: %w", text, err)
		}
		if w.Every < api.MinCopyInterval {
			return fmt.Errorf("invalid interval %q: use %s or more, or remove %s", text, api.MinCopyInterval, Key)
		}
	case "keep":
		if w.Keep, err = strconv.Atoi(text); err != nil || w.Keep < 1 || w.Keep > api.MaxCopiesKept {
			return fmt.Errorf("invalid number of copies %q: use 1 to %d", text, api.MaxCopiesKept)
		}
	case "max-pause":
		if w.MaxPause, err = time.ParseDuration(text); err != nil || w.MaxPause <= 0 || w.MaxPause > api.LongestPause {
			return fmt.Errorf("invalid pause %q: use a duration of up to %s, such as 500ms or 10s", text, api.LongestPause)
		}
	case "host":
		w.To = text
	default:
		return errors.New("there is no such key: use every, keep, max-pause or host")
	}
	return nil
}
