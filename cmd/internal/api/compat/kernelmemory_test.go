package compat

import (
	"encoding/json"
	"testing"
)

func TestKernelMemoryIsWarnedOf(t *testing.T) {
	for field, want := range map[string]int{`"KernelMemory":0`: 0, `"KernelMemory":9`: 1, `"KernelMemoryTCP":9`: 1} {
		var b CreateBody
		if err := json.Unmarshal([]byte(`{"Image":"busybox","HostConfig":{"Memory":7,`+field+`}}`), &b); err != nil {
			t.Fatal(err)
		}
		if req, err := b.Request(); err != nil || req.HostConfig.Memory != 7 || len(b.Warnings()) != want {
			t.Errorf("%s: %+v, %v, %q", field, req.HostConfig, err, b.Warnings())
		}
	}
}
