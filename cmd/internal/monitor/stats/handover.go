package stats

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/runtime/atomicfile"
)

// handover is a Recorder as one daemon leaves it to the next. Without it, a restart would lose the minutes that no manager has fetched.
type handover struct {
	Current    minute                 `json:"current"`
	Readings   int                    `json:"readings"`
	Sums       []byte                 `json:"sums"`
	Finished   map[minute][]byte      `json:"finished"`
	Routes     map[string]wire.Counts `json:"routes"`
	OOMKills   map[string]int         `json:"oomKills"`
	RoutesRead time.Time              `json:"routesRead"`
}

// Save writes the Recorder to a file, for Resume.
func (r *Recorder) Save(file string) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	encoded, err := json.Marshal(handover{
		Current: r.current, Readings: r.readings, Sums: r.sums.encode(minuteSlotSize), Finished: r.finished,
		Routes: r.routes, OOMKills: r.oomKills, RoutesRead: r.routesRead,
	})
	if err != nil {
		return err
	}
	return atomicfile.Write(file, encoded)
}

// Resume makes a new Recorder go on where Save has left off, if the file exists. It removes the file, because after a crash the
// same counters would count the same requests again.
func (r *Recorder) Resume(file string) error {
	encoded, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var saved handover
	if err == nil {
		err = errors.Join(json.Unmarshal(encoded, &saved), os.Remove(file))
	}
	if err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.current, r.readings, r.finished = saved.Current, saved.Readings, saved.Finished
	r.routes, r.oomKills, r.routesRead = saved.Routes, saved.OOMKills, saved.RoutesRead
	r.sums = frame{}
	decode(saved.Sums, func(s *sample) { r.sums.of(s.subject).addLater(s) })
	return nil
}
