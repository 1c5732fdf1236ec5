package snapshot

import (
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// needsReflinks returns the captured volume whose reflinks would shorten a pause the most, and by at least a third. It may be "".
func (o *offer) needsReflinks(pause time.Duration) (name string) {
	longest := pause / 3
	for _, reader := range o.readers {
		readTime := o.captures[reader.Record().Name].ReadTime
		if pause > 0 && readTime > longest && reader.CanEnableReflinks() {
			name = reader.Record().Name
			longest = readTime
		}
	}
	return name
}

// errThawed is the class of explainThaw's errors. It survives the way through other hosts, and no other failure of a snapshot has it.
var errThawed = errdefs.ErrFailedPrecondition

// explainThaw returns the error of a capture that has taken longer than its pause may.
func (o *offer) explainThaw() error {
	const thawed = "its containers were thawed after %s, too soon"
	if name := o.needsReflinks(o.MaxPause); name != "" {
		return apierror.New(errThawed, thawed+", because large files had to be read. Reflinks avoid that:\n    %s",
			o.MaxPause, api.EnableReflinksCommand(name))
	}
	for _, name := range o.allNames {
		if cause := o.captures[name].Untracked; cause != nil {
			return apierror.New(errThawed, thawed+". Every file of %s had to be checked (%v): allow a longer --max-pause", o.MaxPause, name, cause)
		}
	}
	return apierror.New(errThawed, thawed+": allow a longer --max-pause. %s", o.MaxPause, api.BindReflinksAdvice)
}
