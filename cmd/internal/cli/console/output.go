package console

import (
	"errors"
	"io"
)

// copyBufferSize holds all that a socket has waiting, so that one read takes it.
const copyBufferSize = 256 << 10

// WriteTo copies the stream from open to a private File, or to standard output if file is "" or "-".
func (c *Console) WriteTo(file string, open func() (io.ReadCloser, error)) error {
	if file == "" || file == "-" {
		if c.Out.IsTerminal() {
			return errors.New("refusing to write an archive to a terminal: use -o FILE, or redirect it")
		}
		return copyAll(c.Out, open)
	}

	f, err := CreateFile(file, 0o600)
	if err != nil {
		return err
	}
	defer f.Discard()

	if err := copyAll(f, open); err != nil {
		return err
	}
	return f.Commit()
}

func copyAll(w io.Writer, open func() (io.ReadCloser, error)) error {
	r, err := open()
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.CopyBuffer(w, r, make([]byte, copyBufferSize))
	return err
}
