package apps

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// project is a compose project's folder, from which commands are typed on the first host.
type project struct {
	*site
	stack, dir string
}

func (p *project) write(file, text string) {
	p.t.Helper()
	if err := os.WriteFile(filepath.Join(p.dir, file), []byte(text), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

// shell runs a command in the project's folder.
func (p *project) shell(wantCode int, line string) string {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 2*patient)
	defer cancel()

	prefix := fmt.Sprintf("exec 2>&1; export PATH=%s:$PATH COMPOSE_PROJECT_NAME=%s PASSWORD=secret; cd %s && ", abs(p.t, "../../bin"), p.stack, p.dir)
	out, _, code := p.hosts[0].Run(ctx, "sh", "-c", prefix+line)
	if code != wantCode {
		p.t.Fatalf("%s: exit code %d:\n%s", line, code, out)
	}
	return strings.TrimSpace(out)
}
