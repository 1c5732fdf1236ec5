package frontend

import (
	"errors"
	"fmt"
	"maps"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/minictl/minictl/runtime/image"
)

func TestAttrs(t *testing.T) {
	t.Parallel()
	got := Attrs(image.Build{
		Dockerfile: "d/Dockerfile", Target: "t", Remote: "https://r/x.git", NoCache: true, Pull: true, Platform: "linux/arm64", Network: "none",
		ExtraHosts: []string{"a:1.2.3.4", "b:fd00::1"}, ShmSize: 5, Ulimits: []string{"nofile=1:2"}, CacheFrom: []string{"c:1", "d:2"},
		Args: map[string]string{"A": "1"}, Labels: map[string]string{"l": "v"},
	})

	want := map[string]string{
		"filename": "d/Dockerfile", "target": "t", "context": "https://r/x.git", "no-cache": "", "image-resolve-mode": "pull", "platform": "linux/arm64",
		"force-network-mode": "none", "add-hosts": "a=1.2.3.4,b=fd00::1", "shm-size": "5", "ulimit": "nofile=1:2", "cache-from": "c:1,d:2",
		"build-arg:A": "1", "label:l": "v",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}

	if got := Attrs(image.Build{}); len(got) != 0 {
		t.Errorf("nothing asked for: %v", got)
	}
}

func TestInlineCache(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]int{"1": 1, "true": 1, "0": 0, "": 0} {
		if got := InlineCache(image.Build{Args: map[string]string{"BUILDKIT_INLINE_CACHE": value}}); len(got) != want {
			t.Errorf("%q: %v", value, got)
		}
	}
}

func TestError(t *testing.T) {
	t.Parallel()
	lost := fmt.Errorf("failed to receive status: %w", status.Error(codes.Unavailable, "error reading from server: EOF"))

	for want, err := range map[string]error{
		"build: BuildKit went away (EOF): build again; finished steps are cached": lost,
		`process "echo failed to solve: x" did not complete`:                      errors.New(`failed to solve: process "echo failed to solve: x" did not complete`),
	} {
		if got := Error(err).Error(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
