package composefile

import "testing"

func TestPWDConcernsItsOwnMount(t *testing.T) {
	dir := web("").write(t)
	t.Chdir(dir)
	f := web("command: 'echo $$PWD $PWD', volumes: ['" + dir + "/a:/a', '$PWD/b/:/b', {type: bind, source: '${PWD}/c', target: /c}]")
	save(t, dir+"/compose.yaml", f["compose.yaml"])

	if got, want := sources(t, mustTranslate(t, dir, afar), "web"), "/a="+dir+"/a /b=copy(./b) /c=copy(./c)"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
