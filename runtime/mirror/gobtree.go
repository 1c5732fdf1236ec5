package mirror

import (
	"compress/gzip"
	"encoding/gob"
	"io"
	"math"
	"os"
)

// openGobRows reads a tree file of the releases up to 0.4.0: rows as gob values, gzipped, and no summary. Gob matches fields by their
// names, so those of row, entry and stamp are a stored format.
func openGobRows(f *os.File) (rows, error) {
	// gzip's checksum is at the end, so read the whole file once before trusting any row.
	z, err := gzip.NewReader(io.NewSectionReader(f, 0, math.MaxInt64))
	if err == nil {
		_, err = io.Copy(io.Discard, z)
	}
	if err == nil {
		err = z.Reset(io.NewSectionReader(f, 0, math.MaxInt64))
	}
	if err != nil {
		return rows{}, err
	}

	dec := gob.NewDecoder(z)
	return newRows(func() (*row, error) {
		r := new(row)
		return r, dec.Decode(r)
	}), nil
}
