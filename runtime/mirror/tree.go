package mirror

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"

	"github.com/klauspost/compress/s2"
)

// A tree file lists one version of a Repository. It has these parts:
//
//	treeMagic
//	rows      a record for each file and each of its blocks, in the order of a pass; compressed with S2
//	summary   a Summary, as gob
//	footer    a treeFooter, little-endian
//
// The summary has its own checksum, so that a sweep need not read the rows of all versions.

const treeMagic = "minictl tree 2\n"

type treeFooter struct {
	RowsSize            int64
	RowsCRC, SummaryCRC uint32
}

var errChecksum = errors.New("invalid checksum")

// treeWriter writes a tree file.
type treeWriter struct {
	file    *bufio.Writer
	rowsCRC hash.Hash32
	footer  treeFooter
	zipper  *s2.Writer
	enc     *encoder
	summary *summarizer
}

func newTreeWriter(file io.Writer) *treeWriter {
	t := &treeWriter{file: bufio.NewWriter(file), rowsCRC: crc32.New(castagnoli), summary: newSummarizer()}
	_, _ = t.file.WriteString(treeMagic) // Flush reports an error
	t.zipper = s2.NewWriter(t, s2.WriterConcurrency(1), s2.WriterBlockSize(blockSize))
	t.enc = newEncoder(t.zipper)
	return t
}

// Write implements io.Writer, for the compressed rows.
func (t *treeWriter) Write(b []byte) (int, error) {
	t.footer.RowsSize += int64(len(b))
	t.rowsCRC.Write(b)
	return t.file.Write(b)
}

func (t *treeWriter) add(r *row) error { return cmp.Or(t.enc.row(r), t.summary.add(r)) }

func (t *treeWriter) finish() error {
	var summary bytes.Buffer
	if err := cmp.Or(t.zipper.Close(), gob.NewEncoder(&summary).Encode(t.summary.finish())); err != nil {
		return err
	}
	t.footer.RowsCRC, t.footer.SummaryCRC = t.rowsCRC.Sum32(), checksum(summary.Bytes())

	_, _ = summary.WriteTo(t.file) // Flush reports an error
	return cmp.Or(binary.Write(t.file, binary.LittleEndian, t.footer), t.file.Flush())
}

// version is an open tree file.
type version struct {
	rows
	file *os.File
}

// open checks the whole tree file of a version before any row is trusted.
func (r Repository) open(n int) (*version, error) {
	if n == 0 {
		return &version{}, nil
	}

	f, err := os.Open(r.path(n, treeExt))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	all, err := openRows(f)
	if err != nil {
		return nil, errors.Join(damagedTree(f, err), f.Close())
	}
	return &version{all, f}, nil
}

func damagedTree(f *os.File, err error) error {
	return fmt.Errorf("%w: %s: %w", errDamaged, f.Name(), err)
}

func openRows(f *os.File) (rows, error) {
	footer, _, err := readTreeEnd(f)
	if errors.Is(err, errOtherFormat) {
		return openGobRows(f)
	}
	if err != nil {
		return rows{}, err
	}

	section := func() io.Reader { return io.NewSectionReader(f, int64(len(treeMagic)), footer.RowsSize) }
	crc := crc32.New(castagnoli)
	if _, err := io.Copy(crc, section()); err != nil {
		return rows{}, err
	}
	if crc.Sum32() != footer.RowsCRC {
		return rows{}, errChecksum
	}
	return readRows(bufio.NewReader(s2.NewReader(section(), s2.ReaderMaxBlockSize(blockSize)))), nil
}

var errOtherFormat = errors.New("the tree file has another format")

// readTreeEnd returns the footer and the encoded summary, verified.
func readTreeEnd(f *os.File) (footer treeFooter, summary []byte, err error) {
	magic := make([]byte, len(treeMagic))
	if _, err := f.ReadAt(magic, 0); err != nil {
		return footer, nil, unexpectedEOF(err)
	}
	if string(magic) != treeMagic {
		return footer, nil, errOtherFormat
	}

	info, err := f.Stat()
	if err != nil {
		return footer, nil, err
	}
	footerSize := int64(binary.Size(footer))
	bodySize := info.Size() - int64(len(magic)) - footerSize
	if bodySize < 0 {
		return footer, nil, io.ErrUnexpectedEOF
	}
	if err := binary.Read(io.NewSectionReader(f, info.Size()-footerSize, footerSize), binary.LittleEndian, &footer); err != nil {
		return footer, nil, unexpectedEOF(err)
	}
	if footer.RowsSize < 0 || footer.RowsSize >= bodySize {
		return footer, nil, errChecksum
	}

	summary = make([]byte, bodySize-footer.RowsSize)
	if _, err := f.ReadAt(summary, int64(len(magic))+footer.RowsSize); err != nil {
		return footer, nil, unexpectedEOF(err)
	}
	if checksum(summary) != footer.SummaryCRC {
		return footer, nil, errChecksum
	}
	return footer, summary, nil
}

// close returns an error if the rows have ended early.
func (v *version) close() error {
	_ = v.file.Close() // it was only read
	if v.failed != nil {
		return damagedTree(v.file, v.failed)
	}
	return nil
}

// Check returns an error if the list of a version's files is damaged. Unlike Verify, it reads no blocks.
func (r Repository) Check(n int) error {
	v, err := r.open(n)
	if err != nil {
		return err
	}
	return v.close()
}

// Summary describes version n, which must not be 0. It reads no blocks.
func (r Repository) Summary(ctx context.Context, n int) (summary Summary, err error) {
	f, err := os.Open(r.path(n, treeExt))
	if err != nil {
		return summary, fmt.Errorf("%w: %w", errDamaged, err)
	}
	defer f.Close()

	_, encoded, err := readTreeEnd(f)
	if errors.Is(err, errOtherFormat) {
		s := newSummarizer()
		err := r.each(ctx, n, s.add)
		return s.finish(), err
	}
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(encoded)).Decode(&summary)
	}
	if err != nil {
		return summary, damagedTree(f, err)
	}
	return summary, nil
}

// each calls fn with all rows of a version. fn must not keep them.
func (r Repository) each(ctx context.Context, n int, fn func(*row) error) error {
	v, err := r.open(n)
	if err != nil {
		return err
	}

	for v.head != nil && err == nil {
		err = cmp.Or(ctx.Err(), fn(v.pop()))
	}
	return cmp.Or(v.close(), err)
}
