package tier

import (
	"cmp"
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// stagesMakefile has stages that note their names in bin/ran. The second one fails until bin/mended exists.
const stagesMakefile = `
first third: ; @echo $@ >>bin/ran
second: ; @echo $@ >>bin/ran && test -e bin/mended
editing: ; @echo $@ >>bin/ran && echo more >>main.go
reader: ; @echo $@ >>bin/ran && cd book && ../testing/pages.sh $$TEST_PROGRAM -test.run=^TestReadsAPage$$ -page guide.md
writer: reader ; @echo more >>$$EDITED
index: ; @echo $@ >>bin/ran && echo pages >>$$PAGES_READ
`

var pageToRead = flag.String("page", "", "the file that TestReadsAPage reads")

// project is a git repository with copies of the scripts in testing.
type project struct {
	t   *testing.T
	dir string
}

func newProject(t *testing.T) project {
	t.Helper()
	p := project{t: t, dir: t.TempDir()}
	scripts, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(p.dir, "Makefile"), []byte(stagesMakefile), 0o644); err != nil {
		t.Fatal(err)
	}

	p.passes("mkdir testing && cp '"+scripts+"'/*.sh testing", "")
	p.passes("git init -q && echo /bin/ >.gitignore && mkdir book && touch main.go CHANGELOG.md book/guide.md", "")
	p.commit()
	return p
}

// commit commits all files, and returns the commit as the table shows it.
func (p project) commit() string {
	p.t.Helper()
	const git = "git -c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false"
	return strings.TrimSpace(p.passes("git add -A && "+git+" commit -qm change && git rev-parse --short=8 HEAD", ""))
}

// passes runs a script, and checks that it succeeds after running the given stages. It returns the script's output.
func (p project) passes(script, wantRan string) string {
	p.t.Helper()
	program, err := os.Executable()
	if err != nil {
		p.t.Fatal(err)
	}

	shell := exec.CommandContext(p.t.Context(), "sh", "-c", "mkdir -p bin && : >bin/ran && "+script)
	shell.Dir = p.dir
	shell.Env = append(os.Environ(), "XDG_CACHE_HOME="+filepath.Join(p.dir, "bin/cache"), "TEST_PROGRAM="+program)
	shell.Env = append(shell.Env, "GO=echo") // starts faster, and the scripts only hash what it prints
	out, err := shell.CombinedOutput()
	if err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, out)
	}

	noted, err := os.ReadFile(filepath.Join(p.dir, "bin/ran"))
	if err != nil {
		p.t.Fatal(err)
	}
	if ran := strings.Join(strings.Fields(string(noted)), " "); ran != wantRan {
		p.t.Errorf("%s: ran %q, want %q", script, ran, wantRan)
	}
	return string(out)
}

func (p project) fails(command, wantRan string) {
	p.t.Helper()
	p.passes("! "+command, wantRan)
}

// wantRow checks a stage's row in the table.
func (p project) wantRow(stage, lastPassedAt, result string) {
	p.t.Helper()
	table := p.passes("testing/stages.sh --table "+stage, "")
	row := "(?m)^" + stage + " +" + regexp.QuoteMeta(lastPassedAt) + ` +(\d+|-) +` + regexp.QuoteMeta(result) + "$"
	if !regexp.MustCompile(row).MatchString(table) {
		p.t.Errorf("want %s last passed at %s, and now %s:\n%s", stage, lastPassedAt, result, table)
	}
}

func TestStagesRepeatOnlyWhatHasNotPassed(t *testing.T) {
	const stages = "testing/stages.sh first second third"
	p := newProject(t)
	p.fails(stages, "first second third")
	p.fails(stages, "second")
	p.passes("touch bin/mended && "+stages, "second")
	p.passes(stages, "")
}

func TestStagesEndWithTheOutputOfFailedTests(t *testing.T) {
	const events = `{"Action":"output","Package":"p","Test":"TestGood","Output":"all is well\n"}
{"Action":"output","Package":"p","Test":"TestBad","Output":"    bad_test.go:7: got 1, want 2\n"}
{"Action":"pass","Package":"p","Test":"TestGood","Elapsed":0}
{"Action":"fail","Package":"p","Test":"TestBad","Elapsed":0}
{"Action":"fail","Package":"p","Elapsed":0}`
	p := newProject(t)
	p.passes("mkdir bin/test && cat >bin/test/second.json <<'END'\n"+events+"\nEND", "")

	out := p.passes("! testing/stages.sh second third", "second third")
	if !strings.Contains(out, "== make third\n    bad_test.go:7: got 1, want 2\n\nSTAGE") {
		t.Errorf("the output is:\n%s", out)
	}
}

func TestStagesRepeatAfterAnyChangeOfTheCode(t *testing.T) {
	p := newProject(t)
	for _, change := range []string{"true", "echo edit >main.go", "touch untracked.go", "mv untracked.go renamed.go", "rm main.go"} {
		p.passes(change+" && testing/stages.sh first", "first")
	}
	p.passes("git add -A && testing/stages.sh first", "")
}

// TestReadsAPage is the test of the stage "reader".
func TestReadsAPage(t *testing.T) {
	if _, err := os.ReadFile(cmp.Or(*pageToRead, "tier.go")); err != nil {
		t.Fatal(err)
	}
}

func TestPageRepeatsOnlyTheStagesThatReadIt(t *testing.T) {
	const stages = " && testing/stages.sh first reader index"
	p := newProject(t)
	p.passes("true"+stages, "first reader index")
	p.passes("echo edit >CHANGELOG.md"+stages, "index")
	p.passes("touch book/new.md"+stages, "index")
	p.passes("echo edit >book/guide.md"+stages, "reader index")
	p.fails("(rm book/guide.md"+stages+")", "reader index")
}

// pages.sh sees only the files that a test's own process opens.
func TestNoTestLeavesAPageToAShell(t *testing.T) {
	pageInCommand := regexp.MustCompile(`(?m)^\t*[^\t/\n].*\w \.\./[\w./-]+\.md\b`)
	tree := os.DirFS("..")
	files, err := fs.Glob(tree, "*/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no sources: %v", err)
	}

	for _, file := range files {
		source, err := fs.ReadFile(tree, file)
		if err != nil {
			t.Fatal(err)
		}
		if line := pageInCommand.Find(source); line != nil {
			t.Errorf("%s: read the page with os.ReadFile, or an edit of it will not repeat the stage:\n%s", file, line)
		}
	}
}

func TestStageDoesNotCountIfItsInputsChangedMeanwhile(t *testing.T) {
	p := newProject(t)
	p.fails("testing/stages.sh editing third", "editing third")
	p.passes("git checkout -q main.go", "")
	p.wantRow("editing", "-", "NOT RUN")

	p.fails("EDITED=book/guide.md testing/stages.sh writer", "reader")
	p.passes("EDITED=CHANGELOG.md testing/stages.sh writer", "reader")
}

func TestTableKeepsTheCommitOfTheLastPass(t *testing.T) {
	p := newProject(t)
	p.passes("echo edit >main.go && touch bin/mended", "")
	old := p.commit()
	p.passes("testing/stages.sh first second reader", "first second reader")

	p.passes("echo edit >book/guide.md", "")
	p.wantRow("first", old, "passed")
	p.wantRow("reader", old, "outdated by book/guide.md")

	p.passes("echo fix >main.go && rm bin/mended && testing/stages.sh reader", "reader")
	p.wantRow("reader", old+"+dirty", "passed")

	fixed := p.commit()
	p.fails("testing/stages.sh second", "second")
	p.wantRow("first", old, "outdated by code")
	p.wantRow("second", old, "FAILED at "+fixed)
}

func TestOnlyRunsTheNamedStages(t *testing.T) {
	const stages = " testing/stages.sh first second third"
	p := newProject(t)
	p.passes("ONLY='first third'"+stages, "first third")
	p.passes("ONLY=third"+stages, "third")
	p.fails("ONLY='third fourth'"+stages, "")
	p.passes("touch bin/mended &&"+stages, "second")

	// A failure counts, although the stage has passed on the same sources.
	p.fails("(rm bin/mended && ONLY=second"+stages+")", "second")
	p.fails(stages, "second")
}

func TestOnceBuildsAgainOnlyAfterAFailureOrAChange(t *testing.T) {
	const once = "INPUTS=main.go testing/once.sh bin/guest ./build.sh"
	p := newProject(t)
	p.passes(`echo 'echo build >>bin/ran && touch "$1/disk" && test -e bin/mended' >build.sh && chmod +x build.sh`, "")

	p.fails(once, "build")
	p.passes("test ! -e bin/guest && touch bin/mended && "+once, "build")
	p.passes("rm bin/guest && "+once+" && test -e bin/guest/disk", "")
	p.passes("echo edit >main.go && "+once+" && test -e bin/guest/disk", "build")
}

func TestWalksAreTheTestsThatDrawSeeds(t *testing.T) {
	p := newProject(t)
	for file, text := range map[string]string{
		"a_test.go": "func TestPlain(t *T) {}\nfunc TestRapid(t *T) { rapid.Check(t, f) }\nfunc TestSeeded(t *T) { seeds.Range(t, 5) }\n",
		"b_test.go": "func TestThroughHelper(t *T) {\n}\nfunc (w walk) check(t *T) {\n\tseeds.First(t)\n}\n",
	} {
		if err := os.WriteFile(filepath.Join(p.dir, "book", file), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	const want = "./book TestRapid\n./book TestSeeded\n./book TestThroughHelper\n"
	if got := p.passes("testing/walks.sh", ""); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
