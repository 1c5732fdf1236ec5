package main

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"

	"github.com/minictl/minictl/runtime/atomicfile"
)

// compressHelper writes a program as gzip.
func compressHelper(program, compressed string) error {
	content, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	return writeGzip(compressed, content)
}

// writeGzip compresses content into a file, unless that is up to date.
func writeGzip(compressed string, content []byte) error {
	if previous, err := readGzip(compressed); err == nil && bytes.Equal(previous, content) {
		return nil
	}

	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(content)
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return writeFile(compressed, out.Bytes())
}

func readGzip(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	r, err := gzip.NewReader(f)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// compressDaemon writes a program as zstd, and beside that its SHA-256, size and CRC-32, unless both files are up to date.
func compressDaemon(program, compressed string) error {
	content, err := os.ReadFile(program)
	if err != nil {
		return err
	}

	factsPath := filepath.Join(filepath.Dir(compressed), factsFile)
	facts := fmt.Appendf(nil, "%x %d %d\n", sha256.Sum256(content), len(content), crc32.ChecksumIEEE(content))
	previous, _ := os.ReadFile(factsPath) // a missing file is out of date
	if _, err := os.Stat(compressed); err == nil && bytes.Equal(previous, facts) {
		return nil
	}

	// An interrupted build must not leave the facts of one program beside another.
	if err := os.Remove(factsPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBetterCompression))
	if err != nil {
		return err
	}
	if err := writeFile(compressed, w.EncodeAll(content, nil)); err != nil {
		return err
	}
	return writeFile(factsPath, facts)
}

// writeFile replaces a file in one step, because another build may be reading it.
func writeFile(file string, content []byte) error {
	return atomicfile.WriteMode(file, content, 0o644)
}
