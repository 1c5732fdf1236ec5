package object

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"

	"github.com/containerd/errdefs"
	"github.com/klauspost/compress/zstd"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/compression"
)

const (
	// maxUnpacked bounds a packed value's JSON. The largest is a plan, which has a release and the specs that undo it.
	maxUnpacked = 4 * api.MaxRelease
	// maxWindow is how far back the compression finds a repetition. Services that share an env_file repeat hundreds of kilobytes.
	maxWindow = 8 << 20
)

// Pack returns the operation that stores value under key as compressed JSON. It is for values with many service specs, which
// would not fit into a transaction uncompressed.
func Pack[T any](key string, value *T) (store.Op, error) {
	encoded, err := json.Marshal(value)
	if err != nil {
		return store.Op{}, fmt.Errorf("encode %s: %w", key, err)
	}
	return store.Op{Key: key, Value: Compress(encoded)}, nil
}

// Compress is the compression of Pack.
func Compress(data []byte) []byte {
	window := zstd.MinWindowSize // the encoder allocates all of it
	for window < min(len(data), maxWindow) {
		window *= 2
	}
	// Keys and tokens repeat nothing, but as text they still shrink by a quarter.
	encoder, _ := zstd.NewWriter(nil, zstd.WithWindowSize(window), zstd.WithEncoderConcurrency(1), zstd.WithAllLitEntropyCompression(true))
	return encoder.EncodeAll(data, nil)
}

// Unpack decodes a value that Pack has encoded. It returns errdefs.ErrDataLoss if the data is damaged or unpacks to too much.
func Unpack[T any](data []byte) (*T, error) {
	value := new(T)
	encoded, err := Decompress(data)
	if err == nil {
		err = Unmarshal(encoded, value)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, errdefs.ErrDataLoss)
	}
	return value, nil
}

// Decompress undoes Compress. It also reads gzip, the form before protocol 8, because no migration reaches a release's sealed files.
func Decompress(data []byte) ([]byte, error) {
	if compression.Format(data) == "gzip" {
		reader, err := gzip.NewReader(bytes.NewReader(data))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(io.LimitReader(reader, maxUnpacked))
	}

	decoder, err := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxUnpacked), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(data, nil)
}
