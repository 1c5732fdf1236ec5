package clusterapi

import (
	"bufio"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

// FuzzLogDecoder compares the decoder with encoding/json.
func FuzzLogDecoder(f *testing.F) {
	f.Add([]byte(`{"Service":"shop_web","Slot":1,"Host":"a","Time":"2026-01-02T03:04:05.000000006Z","Text":"aGkK"}` + "\n"))
	f.Add([]byte(`{"Host":"a","Time":"\u003c","Text":"aGkK"}` + "\n"))
	f.Add([]byte(`{"Service":"shop_web","Exited":1}` + "\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		var want api.LogLine
		if json.Unmarshal(text, &want) != nil || len(want.Text) == 0 {
			want.Text = nil
		}
		got, err := logDecoder{}.decode(text)
		if len(got.Text) == 0 {
			got.Text = nil
		}
		if json.Valid(text) && err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, want %+v", text, got, want)
		}
	})
}

func TestLogLinesComeInBatches(t *testing.T) {
	want := api.LogLine{Service: "shop_web", Slot: 1, Host: "a", Time: "2026-01-02T03:04:05.000000006Z", Text: []byte("hi\n")}
	text, err := json.Marshal(want)
	if _, ok := (logDecoder{}).decodeOutput(append(text, '\n')); !ok {
		t.Errorf("%s is left to encoding/json: %v", text, err)
	}

	// The batch must not wait for the rest of the last line.
	in := strings.NewReader(strings.Repeat(string(text)+"\n", 100) + "{")
	lines, err := readLogBatch(bufio.NewReaderSize(in, logBuffer), logDecoder{})
	if err != nil || len(lines) != 100 || !reflect.DeepEqual(lines[99], want) {
		t.Errorf("%d lines, %v", len(lines), err)
	}
}
