package clusterapi

import (
	"bufio"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestLogLinesComeInBatches(t *testing.T) {
	want := api.LogLine{Service: "shop_web", Slot: 1, Host: "a", Time: "2026-01-02T03:04:05.000000006Z", Text: []byte("hi\n")}
	text, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}

	// The batch must not wait for the rest of the last line.
	in := strings.NewReader(strings.Repeat(string(text)+"\n", 100) + "{")
	lines, err := readLogBatch(bufio.NewReaderSize(in, logBuffer))
	if err != nil || len(lines) != 100 || !reflect.DeepEqual(lines[99], want) {
		t.Errorf("%d lines, %v", len(lines), err)
	}
}
