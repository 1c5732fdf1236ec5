//go:build linux

package logs

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// A log's times are not in order: the clock may step back, and a slow line has the time of its first byte. So a period cannot
// be found by bisection. Instead each large file has an index, with the earliest and the latest time of each of its blocks.
//
// The index only saves work. It is not synced, and a reader that finds it missing or out of date reads the file.
const (
	indexName  = "times"
	blockSize  = 256 << 10 // at least; a block ends with a line
	recordSize = 32        // of a block in the index
)

// indexPath returns the path of the index of a log's i-th file.
func indexPath(dir string, i int) string {
	return filepath.Join(dir, indexName+strings.TrimPrefix(numbered(i), fileName))
}

// timeRange has the earliest and the latest time of some entries, in Unix microseconds.
type timeRange struct{ Earliest, Latest int64 }

// isOutside reports whether none of the entries can be in the period that o selects.
func (t timeRange) isOutside(o Options) bool {
	return t.Latest < o.Since.UnixMicro() || !o.Until.IsZero() && t.Earliest > o.Until.UnixMicro()
}

// readTimes moves the cursor to the first end of a line at or after limit, and returns the times of the entries on the way.
func (c *cursor) readTimes(limit int64) (timeRange, error) {
	times := timeRange{Earliest: math.MaxInt64, Latest: math.MinInt64}
	var clock timeReader
	for c.off < limit {
		line, err := c.next()
		if err != nil || line == nil {
			return times, err
		}
		if at, ok := clock.timeOf(line); ok {
			times = timeRange{min(times.Earliest, at.UnixMicro()), max(times.Latest, at.UnixMicro())}
		}
	}
	return times, nil
}

// block is a record of the index. It begins where the one before it ends.
type block struct {
	End   int64
	Times timeRange
	Sum   uint64 // see endSum
}

// endSum returns the checksum of the bytes before end, which hold a timestamp. A log only grows, so if a block's sum is still right,
// the file has not been truncated or replaced, and all blocks up to that one are right.
func endSum(f *os.File, end int64) uint64 {
	c := cursor{f: f, off: max(end, 0)}
	before := c.before()
	return uint64(len(before))<<32 | uint64(crc32.ChecksumIEEE(before))
}

func (b block) matches(f *os.File) bool { return b.End > 0 && b.Sum == endSum(f, b.End) }

func (b block) encode() []byte {
	var record []byte
	for _, n := range []uint64{uint64(b.End), uint64(b.Times.Earliest), uint64(b.Times.Latest), b.Sum} {
		record = binary.LittleEndian.AppendUint64(record, n)
	}
	return record
}

func decodeBlock(record []byte) block {
	field := func(i int) int64 { return int64(binary.LittleEndian.Uint64(record[8*i:])) }
	return block{End: field(0), Times: timeRange{field(1), field(2)}, Sum: uint64(field(3))}
}

// extendIndex adds the log's next block to its index, and returns the block's end. It starts over if the index is out of date.
func extendIndex(path string, log *os.File) (end int64, err error) {
	index, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o640)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, index.Close()) }()

	size, err := index.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}
	size -= size % recordSize

	record := make([]byte, recordSize)
	if _, err := index.ReadAt(record, size-recordSize); err == nil && decodeBlock(record).matches(log) {
		end = decodeBlock(record).End
	} else if size > 0 {
		size = 0
		if err := index.Truncate(0); err != nil {
			return 0, err
		}
	}

	c := &cursor{f: log, off: end}
	times, err := c.readTimes(end + blockSize)
	if err != nil || c.off <= end {
		return end, err
	}
	_, err = index.WriteAt(block{End: c.off, Times: times, Sum: endSum(log, c.off)}.encode(), size)
	return c.off, err
}

// gap is a run of blocks that a reader need not read.
type gap struct {
	start int64
	last  block
}

// readGaps returns the parts of a file that its index shows to be outside the period.
func readGaps(path string, o Options) (gaps []gap) {
	index, _ := os.ReadFile(path) // a small file has none
	var start int64
	for ; len(index) >= recordSize; index = index[recordSize:] {
		b := decodeBlock(index)
		if b.End <= start { // a power cut may leave zeros
			break
		}

		switch last := len(gaps) - 1; {
		case !b.Times.isOutside(o):
		case last >= 0 && gaps[last].last.End == start:
			gaps[last].last = b
		default:
			gaps = append(gaps, gap{start, b})
		}
		start = b.End
	}
	return gaps
}

// skipGap moves the cursor to the end of the gap that it is in, if any.
func (c *cursor) skipGap() {
	for ; len(c.gaps) > 0 && c.gaps[0].start <= c.off; c.gaps = c.gaps[1:] {
		if last := c.gaps[0].last; c.off < last.End && last.matches(c.f) {
			c.off, c.buf, c.last = last.End, nil, nil
		}
	}
}

// includes reports whether a time is in the period that o selects.
func (o Options) includes(t time.Time) bool {
	return !t.Before(o.Since) && (o.Until.IsZero() || !t.After(o.Until))
}

func (o Options) hasPeriod() bool { return !o.Since.IsZero() || !o.Until.IsZero() }
