package supervisor

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/minictl/minictl/cluster/store"
)

// The supervisor keeps these files in the daemon's runtime directory, so that the next daemon can find the running
// proxies. A reboot removes them. TOKEN is a proxy's random name, which is also in the label of its container.
//
//	edge/source.json             the tableSource
//	edge/drain-time              see saveDrainTime
//	edge/TOKEN/id                the ID of the proxy's container
//	edge/TOKEN/protocol          the node.Protocol of the daemon that started the proxy
//	edge/TOKEN/run/              bind-mounted into the container at socketMount
//	edge/TOKEN/run/control.sock  the control socket, which the proxy creates
const (
	socketName  = "control.sock"
	socketMount = "/run/edge"
)

func runtimeDir(execRoot string) string {
	return filepath.Join(execRoot, "edge")
}

func containerIDFile(execRoot, token string) string {
	return filepath.Join(runtimeDir(execRoot), token, "id")
}

func protocolFile(execRoot, token string) string {
	return filepath.Join(runtimeDir(execRoot), token, "protocol")
}

func socketDir(execRoot, token string) string {
	return filepath.Join(runtimeDir(execRoot), token, "run")
}

func drainTimeFile(execRoot string) string {
	return filepath.Join(runtimeDir(execRoot), "drain-time")
}

func (s *Supervisor) proxyDir(token string) string {
	return filepath.Join(runtimeDir(s.cfg.ExecRoot), token)
}

func (s *Supervisor) socketDir(token string) string {
	return socketDir(s.cfg.ExecRoot, token)
}

func (s *Supervisor) tableSourceFile() string {
	return filepath.Join(runtimeDir(s.cfg.ExecRoot), "source.json")
}

// listTokens returns the tokens of all proxies that have a directory.
func listTokens(execRoot string) []string {
	entries, _ := os.ReadDir(runtimeDir(execRoot)) // the directory is missing until the first route is created

	var tokens []string
	for _, entry := range entries {
		if entry.IsDir() {
			tokens = append(tokens, entry.Name())
		}
	}
	return tokens
}

// ProxyContainerIDs returns the IDs of the containers that were started as proxies. It works without a running daemon.
func ProxyContainerIDs(execRoot string) []string {
	var ids []string
	for _, token := range listTokens(execRoot) {
		if id, err := os.ReadFile(containerIDFile(execRoot, token)); err == nil {
			ids = append(ids, string(id))
		}
	}
	return ids
}

// tableSource identifies the data that the proxies' routing table was built from. The next daemon reads it, so as not
// to replace the table with an older one.
type tableSource struct {
	Rev     store.Revision // of the cluster's store
	Network string         // the ID of the overlay network that connects proxies and replicas
}

// write replaces file atomically.
func (source tableSource) write(file string) error {
	data, _ := json.Marshal(source) // cannot fail
	if err := os.WriteFile(file+".new", data, 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// readTableSource reads file. It returns the zero value if no proxy has received a table since the host booted.
func readTableSource(file string) tableSource {
	var source tableSource
	data, _ := os.ReadFile(file)
	_ = json.Unmarshal(data, &source)
	return source
}
