package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestClusterHandsAProjectBack loses a project's folder, and types the commands that stack files prints.
func TestClusterHandsAProjectBack(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	h1, h2 := pair(t, lab.New(t))
	p := newAppFolder(t, "acme")
	p.write("compose.yaml", `# first
services:
  web: {build: ., secrets: [key], env_file: .env, `+quickService+`,
    volumes: ["./conf:/conf:ro", "./site.conf:/site.conf:ro", "./app.ini:/app.ini", "./uploads:/uploads"]}
  db: {image: busybox, command: [sleep, 1d], environment: {PASSWORD: "${DB_PASSWORD}"}, `+quickService+`}
secrets: {key: {file: key.txt}}
`)
	p.write("compose.override.yaml", "services:\r\n  db: {hostname: one}\r\n")
	p.write("Dockerfile", "FROM busybox\nCMD [\"sleep\", \"1d\"]\n")
	p.write(".env", "DB_PASSWORD=daisy\n")
	p.write("key.txt", "tulip")
	p.write("conf/sub/a", "a")
	p.write("site.conf", "site")
	p.write("app.ini", "ini")
	const commit = "git add -A && git -c user.name=a -c user.email=a@example.com commit -qm edit"
	p.run(h1, 0, "chown 1000:1000 key.txt site.conf && chmod 600 key.txt site.conf && git init -q && "+commit)
	p.run(h1, 0, "minictl env import .env && minictl deploy --home host2")

	const replicas = "minictl stack ps -q acme | sort"
	before := p.run(h1, 0, replicas)
	wantMatch(t, "a comment's deploy", p.run(h1, 0, "sed -i s/first/second/ compose.yaml && minictl deploy"), `Plan for acme: no changes`)

	// The other manager may lack the built image.
	report := p.run(h2, 0, "cd .. && minictl stack files acme -o back")
	wantMatch(t, "the report", report, `key.txt +a secret`)
	wantMatch(t, "the report", report, `uploads +stays in its volume`)
	left := p.run(h1, 0, "diff -rq . ../back | xargs")
	wantMatch(t, "the differences", left, `^(Only in (\.: (\.env|\.git|Dockerfile|key\.txt)|\.\./back: uploads)\s){5}$`)
	wantMatch(t, "a second time", p.run(h2, 1, "minictl stack files acme -o ../back"), `is not empty`)

	next := regexp.MustCompile(`this deploy changes nothing:\n +(.*)\n +(.*)\n$`).FindStringSubmatch(report)
	if next == nil {
		t.Fatalf("no next command in\n%s", report)
	}
	for _, h := range []*lab.Host{h2, h1} {
		out := p.run(h, 0, "cd .. && "+next[1]+" && "+next[2])
		wantMatch(t, "the deploy from there", out, `Plan for acme: no changes`)
		if strings.Contains(out, "WARNING") {
			t.Errorf("the deploy from there warns:\n%s", out)
		}
	}
	wantMatch(t, "without the flag", p.run(h1, 1, "cd ../back && minictl deploy -p acme --no-build"), `--keep-secrets`)
	if after := p.run(h1, 0, replicas); after != before {
		t.Errorf("the replicas were\n%s\nand are\n%s", before, after)
	}
	wantMatch(t, "the secret", h1.MustMinictl("service", "exec", "acme_web", "cat", "/run/secrets/key"), `^tulip$`)

	p.run(h1, 0, "sed -i s/one/two/ compose.override.yaml && printf edited > app.ini && minictl deploy web")
	wantMatch(t, "after a deploy of one service", p.run(h1, 0, "minictl stack files acme -o ../partial && cat ../partial/app.ini"),
		`(?s)did not apply these files to acme_db.*--dry-run\nedited$`)
	wantMatch(t, "after a rollback", p.run(h1, 0, "minictl stack rollback acme && minictl stack files acme -o ../old && cat ../old/*.yaml"),
		`(?s)this deploy changes nothing.*hostname: one.*# second`)
}
