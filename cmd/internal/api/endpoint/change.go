package endpoint

import (
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
)

// processPosts returns the paths at which a POST gives a command or input to a container's processes.
func processPosts() []string {
	return []string{"/containers/{id}/attach", "/containers/{id}/exec", ContainerForward.Path}
}

// harmlessPosts returns the paths at which a POST leaves alone what the daemon keeps. A dry run at any other path counts as a
// change: its answer would describe a change that cannot be made.
func harmlessPosts() []string {
	return append(processPosts(),
		// These follow a process.
		"/containers/{id}/wait", "/containers/{id}/resize", "/exec/{id}/start", "/exec/{id}/resize",
		// The other node checks each request that arrives through this tunnel.
		ClusterDial.Path,
		// These are questions.
		"/auth", ClusterDoctor.Path, ClusterFirewall.Path, Probe.Path, ServiceVerdicts.Path, OutdatedImages.Path,
		BackupRestorePlan.Path, CopyHandoverPlan.Path, CopyRestorePlan.Path, ClusterRejoinPlan.Path, ClusterRestorePlan.Path,
	)
}

// IsChange reports whether a request to Docker's routes or minictl's may change a host or the cluster. The path may begin with an API
// version, and may be a route's pattern.
func IsChange(method, urlPath string) bool {
	switch method {
	case http.MethodGet, http.MethodHead:
		return false
	case http.MethodPost:
		return !matchesAny(harmlessPosts(), urlPath)
	}
	return true
}

// ReachesProcess reports whether a request lets its sender act inside a container, and so change the container's data.
func ReachesProcess(method, urlPath string) bool {
	return method == http.MethodPost && matchesAny(processPosts(), urlPath)
}

func matchesAny(patterns []string, urlPath string) bool {
	urlPath = regexp.MustCompile(`^/v[0-9.]+/`).ReplaceAllString(path.Clean(urlPath), "/")
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matches, _ := path.Match(strings.Replace(pattern, "{id}", "*", 1), urlPath) // the patterns are valid
		return matches
	})
}
