package volumes

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
)

// converting is the claim of Convert.
const converting = "is changing its file system"

// ErrNoConversion means that a volume has reflinks already, or lacks them already.
var ErrNoConversion = errors.New("nothing to convert")

// Conversion copies a volume into a file system of its own, or back. It is an arrival from this host, and as safe against crashes.
// Call Copy while the volume is in use, then Vacate until it is not, and then Finish.
type Conversion struct {
	*Arrival
	Size int64 // of the volume, in bytes

	e      *entry
	sender *mirror.Sender
}

// Convert begins to enable or disable a volume's reflinks.
func (as *Arrivals) Convert(id, name string, enable bool) (*Conversion, error) {
	done, err := as.mounter.borrow(name, false) // fails if the data is missing or out of date
	if err != nil {
		return nil, err
	}
	defer done()

	e := as.table.find(name) // a borrowed volume stays
	if err := as.checkConvertible(e.record(), enable); err != nil {
		return nil, err
	}
	size, err := as.storage.allocated(name)
	if err != nil {
		return nil, err
	}
	arrival, err := as.expect(id, converting, []volume.Volume{{Name: name}}, size, as.runs.checkNoBindMounts)
	if err != nil {
		return nil, err
	}

	if enable {
		if err := arrival.createFileSystem(&arrival.claimed[0], size); err != nil {
			return nil, errors.Join(err, arrival.Close())
		}
	}
	sender := mirror.NewSender(as.storage.Path(name), as.dir)
	return &Conversion{Arrival: arrival, Size: size, e: e, sender: sender}, nil
}

func (as *Arrivals) checkConvertible(r *volume.Volume, enable bool) error {
	hasReflinks := r.Reflinks || mirror.HasReflinks(as.storage.Path(r.Name))
	switch {
	case hasReflinks == enable:
		return ErrNoConversion
	case hasReflinks && !r.Reflinks:
		return apierror.Invalid("its reflinks are those of the host's own file system")
	case len(r.Options) > 0:
		return apierror.Invalid("it only refers to %s: put that on XFS, or keep the data in a named volume", r.Options["device"])
	case r.Anonymous():
		return apierror.Invalid("it is anonymous: keep the data in a named volume")
	}
	return nil
}

// checkNoBindMounts refuses the containers that reach a volume by its path. They would be left with the replaced files.
func (rs *Runs) checkNoBindMounts(r volume.Volume) error {
	place := volume.PlaceOf(rs.guard, rs.storage.Path(r.Name))
	for id, run := range rs.running() {
		for _, m := range run.spec.Mounts {
			if _, isInside := place.PathTo(rs.storage.place(m)); isInside && m.Name != r.Name {
				return apierror.Conflict("container %.12s uses %s by another mount: stop it first", id,
					rs.storage.Path(r.Name))
			}
		}
	}
	return nil
}

// Copy copies what has changed since the last call. It calls copied with the size of each block.
func (c *Conversion) Copy(ctx context.Context, copied func(bytes int)) error {
	var sent chan error
	err := c.Receive(ctx, c.e.Name, func(ctx context.Context) (io.ReadCloser, error) {
		r, w := io.Pipe()
		sent = make(chan error, 1)
		go func() {
			err := c.sender.Send(ctx, w, copied)
			w.CloseWithError(err)
			sent <- err
		}()
		return r, nil
	})
	if sent != nil {
		err = cmp.Or(err, <-sent)
	}
	return err
}

// Finish copies the last changes of the vacated volume, and puts the copy in its place.
func (c *Conversion) Finish(ctx context.Context) error {
	if err := c.Copy(ctx, func(int) {}); err != nil {
		return err
	}
	// A restore on another host may have superseded the volume meanwhile.
	if r := c.e.record(); r.MovedTo != "" {
		return retired(r)
	}
	if err := c.arrivals.runs.checkNoBindMounts(*c.e.record()); err != nil {
		return err
	}

	// The record is read only now, because each snapshot advances its history.
	record := *c.e.record()
	record.ID = record.Identity()
	// These describe the directory that is replaced.
	record.Substitute = ""
	record.Mark = ""
	record.System = ""
	record.Reflinks = c.claimed[0].Reflinks
	c.claimed[0] = record
	return c.Commit()
}

// Close ends the conversion, and frees the space of the files that are no longer the volume's.
func (c *Conversion) Close() error {
	c.sender.Close()
	return c.Arrival.Close()
}
