package diskspace

// DefaultThreshold is the percentage of use from which a disk is short of space, as for Kubernetes' kubelet.
const DefaultThreshold = 85

// ampleBytes of free space are always enough. A percentage alone would report a shortage with a terabyte free.
const ampleBytes = 100 << 30

// With less than this free, hardly a container can start.
const (
	fullBytes  = 4 << 20
	fullInodes = 64
)

// Usage is how much of a file system is taken. As in df, the blocks that are kept for root are neither used nor free.
type Usage struct {
	UsedBytes  uint64 `json:"usedBytes"`
	FreeBytes  uint64 `json:"freeBytes"`
	UsedInodes uint64 `json:"usedInodes"` // 0 if the file system has no limit on inodes
	FreeInodes uint64 `json:"freeInodes"`
}

// Usage measures the file system. After an error it returns the zero Usage, which is neither short nor full.
func (fs FileSystem) Usage() Usage {
	st, err := fs()
	if err != nil {
		return Usage{}
	}

	size := uint64(st.Bsize) //nolint:gosec // the kernel's own block size
	return Usage{
		UsedBytes:  (st.Blocks - min(st.Blocks, st.Bfree)) * size,
		FreeBytes:  st.Bavail * size,
		UsedInodes: st.Files - min(st.Files, st.Ffree),
		FreeInodes: st.Ffree,
	}
}

// WantedBytes returns how many bytes are free when the use is at a threshold, in percent. The result is at most
// ampleBytes.
func (u Usage) WantedBytes(threshold int) uint64 {
	return min(remainder(u.UsedBytes+u.FreeBytes, threshold), ampleBytes)
}

// LacksBytes reports whether more than threshold percent of the bytes are used, and less than ampleBytes are free.
func (u Usage) LacksBytes(threshold int) bool { return u.FreeBytes < u.WantedBytes(threshold) }

// LacksInodes reports whether more than threshold percent of the inodes are used.
func (u Usage) LacksInodes(threshold int) bool {
	return u.FreeInodes < remainder(u.UsedInodes+u.FreeInodes, threshold)
}

// IsShort reports whether the file system lacks bytes or inodes.
func (u Usage) IsShort(threshold int) bool {
	return u.LacksBytes(threshold) || u.LacksInodes(threshold)
}

// IsFull reports whether next to nothing can be written, for lack of bytes or of inodes.
func (u Usage) IsFull() bool {
	return u.IsOutOfBytes() || u.UsedInodes > 0 && u.FreeInodes < fullInodes
}

// IsOutOfBytes reports whether the file system is full for lack of bytes.
func (u Usage) IsOutOfBytes() bool { return u.UsedBytes > 0 && u.FreeBytes < fullBytes }

// remainder returns what is left of total when percent of it is used.
func remainder(total uint64, percent int) uint64 { return total / 100 * uint64(max(100-percent, 0)) }
