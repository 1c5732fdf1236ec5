package object

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/base64"
	"slices"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestPackStoresSharedVariablesOnce(t *testing.T) {
	noise := make([]byte, api.MaxVariablesSize*3/4)
	rand.Read(noise)
	services := slices.Repeat([]string{base64.StdEncoding.EncodeToString(noise)}, 40)

	op, err := Pack("key", &services)
	if err != nil || len(op.Value) > api.MaxVariablesSize {
		t.Fatalf("they take %d bytes: %v", len(op.Value), err)
	}
	if got, err := Unpack[[]string](op.Value); err != nil || !slices.Equal(*got, services) {
		t.Errorf("they have changed: %v", err)
	}
}

func TestUnpackReadsGzipAndNoticesDamage(t *testing.T) {
	var gzipped bytes.Buffer
	writer := gzip.NewWriter(&gzipped)
	_, _ = writer.Write([]byte(`{"Stack":"shop","Number":3}` + "\n"))
	_ = writer.Close()
	packed, _ := Pack("key", &Release{Stack: "shop", Number: 3})

	for _, data := range [][]byte{gzipped.Bytes(), packed.Value} {
		if got, err := Unpack[Release](data); err != nil || got.Stack != "shop" || got.Number != 3 {
			t.Errorf("got %v: %v", got, err)
		}
		flipped := bytes.Clone(data)
		flipped[len(flipped)-10] ^= 1
		for _, damaged := range [][]byte{nil, data[:len(data)/2], flipped} {
			if _, err := Unpack[Release](damaged); !errdefs.IsDataLoss(err) {
				t.Errorf("%x: %v", damaged, err)
			}
		}
	}
}
