package compression

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"runtime"
	"slices"
	"sync"

	"github.com/klauspost/compress/flate"
)

const (
	gzipBlockSize = 1 << 20
	// maxGzipBlocks bounds the memory of a GzipWriter on a machine with many processors.
	maxGzipBlocks = 16

	// A block's method is chosen by samples from all over it.
	samplesPerBlock = 8
	sampleSize      = 8 << 10

	// gzipHeader names the method deflate, and no file, time or system (RFC 1952).
	gzipHeader = magicGzip + "\x08\x00\x00\x00\x00\x00\x00\xff"
	// finalBlock is an empty deflate block that ends the stream (RFC 1951).
	finalBlock = "\x03\x00"
)

// GzipWriter writes one ordinary gzip stream, whose blocks it compresses on all processors. The result depends only on the data.
//
// It works like klauspost/pgzip, which cannot choose a method for each block; see deflate.
type GzipWriter struct {
	out     io.Writer
	filling *gzipBlock
	running []*gzipBlock // oldest first
	crc     uint32
	size    uint32 // modulo 2^32, as gzip has it
	err     error
}

// NewGzipWriter returns a writer that must be closed once to complete the stream.
func NewGzipWriter(out io.Writer) *GzipWriter {
	w := &GzipWriter{out: out, filling: &gzipBlock{}}
	w.emit([]byte(gzipHeader))
	return w
}

// Write implements io.Writer.
func (w *GzipWriter) Write(data []byte) (int, error) {
	w.crc = crc32.Update(w.crc, crc32.IEEETable, data)
	w.size += uint32(len(data))

	for rest := data; len(rest) > 0 && w.err == nil; {
		n := min(len(rest), gzipBlockSize-len(w.filling.plain))
		w.filling.plain, rest = append(w.filling.plain, rest[:n]...), rest[n:]
		if len(w.filling.plain) == gzipBlockSize {
			w.startBlock()
		}
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(data), nil
}

// Close writes the end of the stream. It does not close the underlying writer.
func (w *GzipWriter) Close() error {
	w.startBlock()
	for len(w.running) > 0 {
		w.finishOldest()
	}

	trailer := binary.LittleEndian.AppendUint32([]byte(finalBlock), w.crc)
	w.emit(binary.LittleEndian.AppendUint32(trailer, w.size))
	return w.err
}

func (w *GzipWriter) startBlock() {
	w.filling.done.Go(w.filling.deflate)
	w.running = append(w.running, w.filling)

	w.filling = &gzipBlock{}
	if len(w.running) > min(2*runtime.GOMAXPROCS(0), maxGzipBlocks) {
		w.filling = w.finishOldest()
	}
}

// finishOldest writes the oldest running block, and returns it for reuse.
func (w *GzipWriter) finishOldest() *gzipBlock {
	block := w.running[0]
	w.running = w.running[1:]

	block.done.Wait()
	w.emit(block.packed)
	block.plain = block.plain[:0]
	return block
}

func (w *GzipWriter) emit(data []byte) {
	if w.err == nil {
		_, w.err = w.out.Write(data)
	}
}

// gzipBlock is a part of the data that is compressed without regard to the others.
type gzipBlock struct {
	plain, packed    []byte
	samples          []byte
	done             sync.WaitGroup
	fastest, huffman deflater
}

// deflate uses the fastest level, unless the data lacks repetitions, as base64 and compressed files do. That level would search such
// data in vain. Huffman coding alone is several times as fast, and shrinks it as well as the slow levels do.
func (b *gzipBlock) deflate() {
	if b.hasRepetitions() {
		b.packed = b.fastest.deflate(b.plain, flate.BestSpeed)
	} else {
		b.packed = b.huffman.deflate(b.plain, flate.HuffmanOnly)
	}
}

func (b *gzipBlock) hasRepetitions() bool {
	b.samples = b.samples[:0]
	for part := range slices.Chunk(b.plain, gzipBlockSize/samplesPerBlock) {
		b.samples = append(b.samples, part[:min(len(part), sampleSize)]...)
	}
	return len(b.fastest.deflate(b.samples, flate.BestSpeed)) < len(b.huffman.deflate(b.samples, flate.HuffmanOnly))
}

// deflater keeps the memory for compressing at one level.
type deflater struct {
	writer *flate.Writer
	out    bytes.Buffer
}

// deflate returns bytes that are valid until the next call. It cannot fail, because a buffer takes any write.
func (d *deflater) deflate(plain []byte, level int) []byte {
	if d.writer == nil {
		d.writer, _ = flate.NewWriter(nil, level)
	}

	d.out.Reset()
	d.writer.Reset(&d.out)
	_, _ = d.writer.Write(plain)
	_ = d.writer.Flush() // ends at a byte's boundary, so that the next block can follow
	return d.out.Bytes()
}
