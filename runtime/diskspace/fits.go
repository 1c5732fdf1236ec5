package diskspace

import "github.com/docker/go-units"

// Fits returns ErrFull if size more bytes would touch the reserve. If statfs fails, there is no limit.
func Fits(fs FileSystem, size int64) error {
	st, err := fs()
	if err != nil {
		return nil
	}

	if free, keep := space(st); free < keep+uint64(size) {
		return errFull("%s are needed, %s are available", units.BytesSize(float64(size)), units.BytesSize(float64(free-min(free, keep))))
	}
	return nil
}
