// Command minictl-pack compresses the daemon binary for embedding in the CLI binary.
package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"os"

	"github.com/klauspost/compress/zstd"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: minictl-pack PROGRAM COMPRESSED FACTS")
		os.Exit(2)
	}
	if err := pack(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "minictl-pack:", err)
		os.Exit(1)
	}
}

// pack writes the compressed program and a file with its SHA-256, size and CRC-32, unless they are up to date.
func pack(program, compressed, facts string) error {
	text, err := os.ReadFile(program)
	if err != nil {
		return err
	}

	now := fmt.Sprintf("%x %d %d\n", sha256.Sum256(text), len(text), crc32.ChecksumIEEE(text))
	if was, err := os.ReadFile(facts); err == nil && string(was) == now {
		return nil
	}

	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBetterCompression))
	if err != nil {
		return err
	}

	return errors.Join(
		os.WriteFile(compressed, z.EncodeAll(text, nil), 0o644),
		os.WriteFile(facts, []byte(now), 0o644),
	)
}
