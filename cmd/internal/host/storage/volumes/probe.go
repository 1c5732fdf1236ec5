package volumes

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Probe returns once the volumes' disk has taken a write.
func (s *Storage) Probe() error {
	f, err := os.OpenFile(s.dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil // a file with a name could be left behind
	}
	if err != nil {
		return err
	}

	_, err = f.Write([]byte{0})
	return errors.Join(err, f.Sync(), f.Close())
}
