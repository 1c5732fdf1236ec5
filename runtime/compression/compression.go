// Package compression decompresses streams, and writes gzip quickly. Like docker, it detects the format from the first bytes.
package compression

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"

	"github.com/containerd/errdefs"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// Magic numbers, from RFC 1952, RFC 8878 (section 3.1.1) and the bzip2 and xz formats.
const (
	magicGzip  = "\x1f\x8b"
	magicBzip2 = "BZh"
	magicZstd  = "\x28\xb5\x2f\xfd"
	magicXz    = "\xfd7zXZ\x00"
)

// Limits on the memory that a stream's header may demand. They admit `xz -9` (just over 64 MiB) and `zstd --ultra -22`
// (128 MiB).
const (
	maxZstdWindow = 128 << 20
	maxXzMemory   = "128MiB"
)

// Format returns the compression of data that starts with head: gzip, bzip2, zstd, xz, or "" for none.
func Format(head []byte) string {
	for magic, name := range map[string]string{magicGzip: "gzip", magicBzip2: "bzip2", magicZstd: "zstd", magicXz: "xz"} {
		if bytes.HasPrefix(head, []byte(magic)) {
			return name
		}
	}
	return ""
}

// Open returns the decompressed contents of a possibly compressed stream. For xz it runs the xz program, as docker
// does, until ctx is done. The caller must close the reader.
func Open(ctx context.Context, in io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReader(in)
	head, _ := b.Peek(len(magicXz)) // a shorter stream is not compressed
	switch Format(head) {
	case "gzip":
		return gzip.NewReader(b)
	case "bzip2":
		return io.NopCloser(bzip2.NewReader(b)), nil
	case "zstd":
		z, err := zstd.NewReader(b, zstd.WithDecoderMaxWindow(maxZstdWindow))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	case "xz":
		return openXz(ctx, b)
	}
	return io.NopCloser(b), nil
}

// openXz runs xz, which unlike the Go packages can enforce a memory limit.
func openXz(ctx context.Context, in io.Reader) (io.ReadCloser, error) {
	program, err := exec.LookPath("xz")
	if err != nil {
		return nil, fmt.Errorf("decompressing xz needs the program xz, which is not on this host: install xz-utils, "+
			"or send it through \"xz -dc\": %w",
			errdefs.ErrNotImplemented)
	}

	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, program, "--decompress", "--stdout", "--quiet", "--threads=1", "--memlimit-decompress="+maxXzMemory)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = in, &stderr
	out, to := io.Pipe()
	cmd.Stdout = to

	if err := cmd.Start(); err != nil {
		cancel()
		return nil, fmt.Errorf("run xz: %w", err)
	}

	x := &xz{PipeReader: out, cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(x.ended)
		err := cmd.Wait()
		if err != nil {
			err = fmt.Errorf("xz: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
		}
		to.CloseWithError(err)
	}()
	return x, nil
}

// xz reads the output of an xz process.
type xz struct {
	*io.PipeReader
	cancel context.CancelFunc
	ended  chan struct{}
}

// Close ends the program if it still runs.
func (x *xz) Close() error {
	x.cancel()
	err := x.CloseWithError(errors.New("closed"))
	<-x.ended
	return err
}
