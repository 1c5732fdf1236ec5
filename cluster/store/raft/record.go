package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	hraft "github.com/hashicorp/raft"
)

// castagnoli is the polynomial that processors compute in hardware.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumLen is the length of the CRC-32C at the start of every record.
const checksumLen = 4

// The layout of a log entry's fixed part, which follows the checksum and starts with the term.
const (
	typeOffset       = 8
	appendedAtOffset = typeOffset + 1
	dataLenOffset    = appendedAtOffset + 8
	entryHead        = dataLenOffset + 4 // the length of the fixed part
)

func indexKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// seal puts a checksum of key and value in front of the value.
func seal(key, val []byte) []byte {
	sum := crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, val)
	return append(binary.BigEndian.AppendUint32(make([]byte, 0, checksumLen+len(val)), sum), val...)
}

// unseal verifies and strips the checksum. The result shares memory with rec.
func unseal(key, rec []byte) ([]byte, error) {
	if len(rec) < checksumLen {
		return nil, fmt.Errorf("record %x is %d bytes long", key, len(rec))
	}
	val := rec[checksumLen:]
	if sum := crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, val); sum != binary.BigEndian.Uint32(rec) {
		return nil, fmt.Errorf("the checksum of record %x is wrong", key)
	}
	return val, nil
}

// encodeEntry returns an entry's record: checksum, term, type, time, length of the data, data and extensions. The index
// is left out, because it is the record's key.
func encodeEntry(e *hraft.Log) []byte {
	b := make([]byte, 0, entryHead+len(e.Data)+len(e.Extensions))
	b = binary.BigEndian.AppendUint64(b, e.Term)
	b = append(b, byte(e.Type))
	var at int64 // 0 stands for the zero time, whose UnixNano is undefined
	if !e.AppendedAt.IsZero() {
		at = e.AppendedAt.UnixNano()
	}
	b = binary.BigEndian.AppendUint64(b, uint64(at))
	b = binary.BigEndian.AppendUint32(b, uint32(len(e.Data)))
	b = append(append(b, e.Data...), e.Extensions...)
	return seal(indexKey(e.Index), b)
}

// decodeEntry decodes a record into e. e shares no memory with rec.
func decodeEntry(key, rec []byte, e *hraft.Log) error {
	if len(key) != 8 {
		return fmt.Errorf("a key of the log is %d bytes long", len(key))
	}

	b, err := unseal(key, rec)
	if err != nil {
		return err
	}
	if len(b) < entryHead {
		return errors.New("an entry of the log is too short")
	}

	n := binary.BigEndian.Uint32(b[dataLenOffset:])
	if uint64(n) > uint64(len(b)-entryHead) {
		return errors.New("an entry of the log is shorter than it says")
	}

	*e = hraft.Log{
		Index: binary.BigEndian.Uint64(key),
		Term:  binary.BigEndian.Uint64(b),
		Type:  hraft.LogType(b[typeOffset]),
	}

	if at := int64(binary.BigEndian.Uint64(b[appendedAtOffset:])); at != 0 {
		e.AppendedAt = time.Unix(0, at)
	}
	b = b[entryHead:]
	if n > 0 {
		e.Data = slices.Clone(b[:n])
	}
	if len(b) > int(n) {
		e.Extensions = slices.Clone(b[n:])
	}
	return nil
}
