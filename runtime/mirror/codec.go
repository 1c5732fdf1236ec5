package mirror

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"slices"
)

// Passes, indexes and tree files are sequences of records. A record is its length in four bytes, and then its fields: a number is a
// varint, and a string follows its length. Every copy of a volume encodes and decodes each file several times, for which encoding/gob
// takes longer than the file system takes to list the files.
//
// Tree files are stored, so the order of the fields is a stored format.

const (
	lengthSize = 4
	// maxRecord is far above a file's name and extended attributes.
	maxRecord = 64 << 20
)

// fields reads or writes the fields of a record, so that one method of a type describes its form for both directions.
type fields struct {
	data        []byte // what was written, or what is left to read
	isReading   bool
	isMalformed bool
}

func number[T ~int | ~int32 | ~int64 | ~uint32 | ~uint64](f *fields, value *T) {
	if !f.isReading {
		f.data = binary.AppendUvarint(f.data, uint64(*value))
		return
	}

	n, size := binary.Uvarint(f.data)
	if size <= 0 {
		f.isMalformed = true
		return
	}
	*value, f.data = T(n), f.data[size:]
}

func (f *fields) flag(value *bool) {
	var n int
	if *value {
		n = 1
	}
	number(f, &n)
	*value = n != 0
}

func (f *fields) text(value *string) {
	size := uint64(len(*value))
	number(f, &size)
	switch {
	case !f.isReading:
		f.data = append(f.data, *value...)
	case size > uint64(len(f.data)):
		f.isMalformed = true
	default:
		*value, f.data = string(f.data[:size]), f.data[size:]
	}
}

func (f *fields) texts(all *map[string]string) {
	count := uint64(len(*all))
	number(f, &count)
	if count == 0 {
		return
	}

	if !f.isReading {
		for _, key := range slices.Sorted(maps.Keys(*all)) {
			value := (*all)[key]
			f.text(&key)
			f.text(&value)
		}
		return
	}

	*all = map[string]string{}
	for ; count > 0 && !f.isMalformed; count-- {
		var key, value string
		f.text(&key)
		f.text(&value)
		(*all)[key] = value
	}
}

func (s *stamp) code(f *fields) {
	isSet := *s != stamp{}
	f.flag(&isSet)
	if !isSet {
		return
	}
	number(f, &s.Inode.Dev)
	number(f, &s.Inode.Ino)
	number(f, &s.Size)
	number(f, &s.Mtime.Sec)
	number(f, &s.Mtime.Nsec)
	number(f, &s.Ctime.Sec)
	number(f, &s.Ctime.Nsec)
	number(f, &s.Process)
}

func (e *entry) code(f *fields) {
	f.text(&e.Name)
	number(f, &e.Action)
	number(f, &e.Mode)
	number(f, &e.UID)
	number(f, &e.GID)
	number(f, &e.Size)
	number(f, &e.Mtime.Sec)
	number(f, &e.Mtime.Nsec)
	number(f, &e.Device)
	f.text(&e.Target)
	f.texts(&e.Xattrs)
	e.Stamp.code(f)
}

func (b *block) code(f *fields) {
	number(f, &b.Offset)
	number(f, &b.Len)
	number(f, &b.CRC)
	number(f, &b.Hash)
	f.flag(&b.Sent)
}

// A row begins with its type.
const (
	blockRow = iota
	treeFileRow
	indexFileRow
)

func (r *row) rowType() int {
	switch {
	case r.Entry != nil:
		return treeFileRow
	case r.Path != "":
		return indexFileRow
	}
	return blockRow
}

func (r *row) code(f *fields, rowType int) {
	switch rowType {
	case blockRow:
		number(f, &r.Offset)
		number(f, &r.Hash)
		number(f, &r.Len)
		number(f, &r.CRC)
		number(f, &r.Pack)
		number(f, &r.At)
	case treeFileRow:
		f.text(&r.Path)
		r.Entry.code(f)
	case indexFileRow:
		f.text(&r.Path)
		number(f, &r.Kind)
		number(f, &r.Mode)
		r.Stamp.code(f)
	default:
		f.isMalformed = true
	}
}

// encoder writes records, each with one call of w.Write.
type encoder struct {
	w io.Writer
	fields
}

func newEncoder(w io.Writer) *encoder { return &encoder{w: w} }

func (enc *encoder) entry(e *entry) error {
	e.code(enc.begin())
	return enc.end()
}

func (enc *encoder) block(b block) error {
	b.code(enc.begin())
	return enc.end()
}

func (enc *encoder) row(r *row) error {
	f, rowType := enc.begin(), r.rowType()
	number(f, &rowType)
	r.code(f, rowType)
	return enc.end()
}

func (enc *encoder) begin() *fields {
	enc.data = append(enc.data[:0], make([]byte, lengthSize)...)
	return &enc.fields
}

func (enc *encoder) end() error {
	size := len(enc.data) - lengthSize
	if size > maxRecord {
		return errMalformed
	}
	binary.LittleEndian.PutUint32(enc.data, uint32(size))
	_, err := enc.w.Write(enc.data)
	return err
}

// decoder reads records. It does not read ahead in its bufio.Reader, so other data can lie between them.
type decoder struct {
	in *bufio.Reader
	fields

	// Rows take turns in these places, which spares the garbage collector. See rows.pop.
	files [2]struct {
		row   row
		entry entry
	}
	blocks              [2]row
	numFiles, numBlocks uint
}

func newDecoder(in *bufio.Reader) *decoder { return &decoder{in: in} }

// entry returns io.ErrUnexpectedEOF at the end of the stream, because a pass ends with the entry that closes its root.
func (dec *decoder) entry(e *entry) error {
	if err := dec.begin(); err != nil {
		return unexpectedEOF(err)
	}
	*e = entry{}
	e.code(&dec.fields)
	return dec.end()
}

func (dec *decoder) block() (b block, err error) {
	if err := dec.begin(); err != nil {
		return b, unexpectedEOF(err)
	}
	b.code(&dec.fields)
	return b, dec.end()
}

// row returns io.EOF after the last row.
func (dec *decoder) row() (r *row, err error) {
	if err := dec.begin(); err != nil {
		return nil, err
	}
	var rowType int
	number(&dec.fields, &rowType)

	if rowType == blockRow {
		dec.numBlocks++
		r = &dec.blocks[dec.numBlocks%2]
		*r = row{}
	} else {
		dec.numFiles++
		file := &dec.files[dec.numFiles%2]
		r, file.row = &file.row, row{}
		if rowType == treeFileRow {
			r.Entry, file.entry = &file.entry, entry{}
		}
	}
	r.code(&dec.fields, rowType)
	return r, dec.end()
}

// begin reads the next record into dec.fields.
func (dec *decoder) begin() error {
	length, err := dec.in.Peek(lengthSize)
	if len(length) == 0 {
		return err
	}
	if err != nil {
		return unexpectedEOF(err)
	}
	size := binary.LittleEndian.Uint32(length)
	if size > maxRecord {
		return errMalformed
	}

	record, err := dec.take(lengthSize + int(size))
	if err != nil {
		return unexpectedEOF(err)
	}
	dec.fields = fields{data: record[lengthSize:], isReading: true}
	return nil
}

// take returns the next bytes, which are valid until the next read.
func (dec *decoder) take(size int) ([]byte, error) {
	if size > dec.in.Size() {
		var large bytes.Buffer // grows with the data that arrives, not with the size that is claimed
		_, err := io.CopyN(&large, dec.in, int64(size))
		return large.Bytes(), err
	}

	data, err := dec.in.Peek(size)
	_, _ = dec.in.Discard(len(data)) // they are in the buffer
	return data, err
}

func (dec *decoder) end() error {
	if dec.isMalformed || len(dec.data) > 0 {
		return errMalformed
	}
	return nil
}

func unexpectedEOF(err error) error {
	if err == io.EOF { //nolint:errorlint // never wrapped
		return io.ErrUnexpectedEOF
	}
	return err
}
