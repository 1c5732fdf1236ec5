package adopt

import (
	"os"
	"regexp"
	"testing"

	"github.com/minictl/minictl/testing/tier"
)

// commandsOf returns the lines of docs/migrating.md that have a prompt.
func commandsOf(t *testing.T, prompt string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/migrating.md")
	check(t, err)
	for _, match := range regexp.MustCompile(`(?m)^    `+regexp.QuoteMeta(prompt)+` (.*)`).FindAllStringSubmatch(string(text), -1) {
		lines = append(lines, match[1])
	}
	if len(lines) == 0 {
		t.Fatalf("the page has no commands for %s", prompt)
	}
	return lines
}

// TestPage types the page's way on from an adopted server: a new volume for PostgreSQL, and a new server. The fixtures have only one
// version of PostgreSQL, so the tag stays.
func TestPage(t *testing.T) {
	tier.Release(t, "test-adopt")
	t.Parallel()
	s := newShopServer(t)
	v := s.startVisitor()
	s.sh("minictl adopt --yes")
	v.settle()

	for _, line := range commandsOf(t, "shop$") {
		t.Logf("$ %s\n%s", line, s.sh(`cd shop && EDITOR='sed -i s/data:/data17:/' && `+line))
	}
	s.want(s.sh("minictl service inspect shop_db"), `shop_data17`)
	v.settle()

	s.join("host2")
	for _, project := range []string{"proxy", "shop", "wiki"} {
		for _, line := range commandsOf(t, "old#") {
			t.Logf("# %s\n%s", line, s.sh("cd "+project+" && "+line))
		}
	}
	v.settle()
	s.awaitPage("wiki.test", "1")
	s.want(s.sh("minictl ps -q"), `^$`)
	s.want(s.fails("minictl adopt --undo --yes shop"), `minictl volume move shop_data17 self`, `wiki_wiki no longer has its data at /data`)
	s.want(s.sh("cd wiki && minictl compose exec -T wiki ls /data"), `^host-[0-9a-f]{12}\nindex.html$`)
}
