package diskspace

// Available returns how many bytes can be written without touching the reserve, and the size of the file system.
func Available(fs FileSystem) (available, total int64, err error) {
	st, err := fs()
	if err != nil {
		return 0, 0, err
	}
	free, keep := space(st)
	return int64(free - min(free, keep)), int64(st.Blocks) * int64(st.Bsize), nil
}
