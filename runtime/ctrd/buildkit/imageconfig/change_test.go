package imageconfig

import (
	"fmt"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestChange(t *testing.T) {
	for _, c := range []struct{ line, want string }{
		{`CMD ["sh","-c","x"]`, `Cmd:[sh -c x]`},
		{`cmd echo $HOME`, `Cmd:[/bin/sh -c echo $HOME]`},
		{`ENTRYPOINT ["/e"]`, `Entrypoint:[/e]`},
		{`ENV A=1 B="two words" C=x\ y`, `Env:[OLD=1 A=1 B=two words C=x y]`},
		{`ENV OLD the rest`, `Env:[OLD=the rest]`},
		{`LABEL a.b='c d'`, `Labels:map[a.b:c d]`},
		{`EXPOSE 80 53/UDP 8000-8002/sctp`, `ExposedPorts:map[53/udp:{} 80/tcp:{} 8000/sctp:{} 8001/sctp:{} 8002/sctp:{}]`},
		{"CMD [\"a\"]\r\n\n# why\nLABEL\tk=v", `Cmd:[a] Volumes:map[] WorkingDir: Labels:map[k:v]`},
		{"ENV A=1 \\\n # why\n B=2", `Env:[OLD=1 A=1 B=2]`},
		{`ONBUILD RUN make $OLD`, `OnBuild:[RUN make $OLD]`},
		{`HEALTHCHECK NONE`, `&{[NONE] `},
		{`HEALTHCHECK CMD ["a","b"]`, `&{[CMD a b] `},
		{`HEALTHCHECK --interval=1s --timeout=2s --start-period=3s --start-interval=4s --retries=5 CMD a`, `&{[CMD-SHELL a] 1s 2s 3s 4s 5}`},
		{`USER 1:2`, `User:1:2`},
		{`WORKDIR /w`, `WorkingDir:/w`},
		{`VOLUME ["/a b"]`, `Volumes:map[/a b:{}]`},
		{`STOPSIGNAL SIGINT`, `StopSignal:SIGINT`},
		{`ENV OLD=/x:$OLD NEW=$OLD`, `Env:[OLD=/x:1 NEW=1]`},
		{`ENV A=${OLD}b B='$OLD' C="$OLD \$OLD \n" D=\$OLD E=$ F=$NONE.`, `Env:[OLD=1 A=1b B=$OLD C=1 $OLD \n D=$OLD E=$ F=.]`},
		{`ENV A=${OLD:-x} B=${NONE:-"a $OLD"} C=${OLD:+y} D=${NONE+z}`, `Env:[OLD=1 A=1 B=a 1 C=y D=]`},
		{`ENV PATH=/opt:$PATH`, `Env:[OLD=1 PATH=/opt:/usr/local/sbin:`},
		{`ENV A "$OLD" b`, `Env:[OLD=1 A=1 b]`},
		{`LABEL v="$OLD"`, `Labels:map[v:1]`},
		{`WORKDIR sub/$OLD`, `WorkingDir:/sub/1`},
		{`USER u$OLD`, `User:u1`},
		{`EXPOSE 8$OLD`, `ExposedPorts:map[81/tcp:{}]`},
		{`VOLUME ["/v$OLD"]`, `Volumes:map[/v1:{}]`},
		{`ENV A=${OLD#1}x`, `Env:[OLD=1 A=x]`},
		{`STOPSIGNAL $OLD`, `StopSignal:1`},
	} {
		conf := dockerspec.DockerOCIImageConfig{ImageConfig: ocispec.ImageConfig{Env: []string{"OLD=1"}}}
		if err := Change(&conf, []string{"", c.line}); err != nil {
			t.Errorf("%s: %v", c.line, err)
		}
		if got := fmt.Sprintf("%+v %v", conf, conf.Healthcheck); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.line, got, c.want)
		}
	}

	for _, bad := range []string{
		"HEALTHCHECK CMD", "HEALTHCHECK CMD []", "HEALTHCHECK --x=1s CMD a", "HEALTHCHECK --timeout=1 CMD a", "HEALTHCHECK --retries=-1 CMD a",
		"CMD a\nRUN x", "RUN x", "CMD", "FROM x", "ONBUILD", "ENV A", `ENV A="x`, "ENV A=1 B", "EXPOSE 0", "EXPOSE x", "EXPOSE 2-1", "EXPOSE 80/ip", "LABEL =x",
		"ENV A=${", "ENV A=${B", "ENV A=${B-", "ENV A=${B?none}",
	} {
		if err := Change(&dockerspec.DockerOCIImageConfig{}, []string{bad}); !errdefs.IsInvalidArgument(err) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func FuzzChange(f *testing.F) {
	for _, s := range []string{`ENV A="b c" D=\`, "EXPOSE 1-65535", `CMD ["a"`, "LABEL '"} {
		f.Add(s)
	}
	f.Fuzz(func(_ *testing.T, s string) { _ = Change(&dockerspec.DockerOCIImageConfig{}, []string{s}) })
}
