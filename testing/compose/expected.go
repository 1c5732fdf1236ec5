package compose

// Events that several patterns name.
const (
	boot          = `(reboot|power-cut)(, then .*)?`
	daemonRestart = `restart-daemon(, then .*)?`
	forcedRemoval = `docker rm -f \S+`
)

// documented says how each row of the manual shows in the facts. A pattern counts only while its row is there.
var documented = map[string][]pattern{
	"A container's name": {
		always(`\S+ name`, `shop-\w+-\d`, `shop_\w+\.\d\.TASK`),
		always(`\S+ name in compose ps`, `shop-\w+-\d`, `shop_\w+\.\d`),
	},
	"Labels": {
		always(`\S+ labels`, anything, `project service`),
	},
	"The restart policy in `inspect`": {
		always(`\S+ RestartPolicy`, `always|unless-stopped|on-failure`, `no`),
	},
	"The host name of a replica with data": {
		always(`db-1 hostname`, `new`, `kept`),
	},
	"A start on data that outlasts its health checks": {
		after(`slow-start db, then up`, `command exit code`, `1`, `0`),
	},
	"A network from `network connect`": {
		always(`web-1 routes`, `default:eth0,subnet:eth0,subnet:eth1`, `default:eth1,subnet:eth0,subnet:eth1`),
		always(`web-1 source`, `hostname`, `other`),
	},
	"`rm -f` of a replica": {
		after(forcedRemoval, `\S+ (state|state in compose ps)`, `absent`, `running.*`),
		after(forcedRemoval, `\S+ (starts|in ps|in ps -a)`, `0`, `1`),
		after(forcedRemoval, `\S+ answers .*`, `false`, `true`),
	},
	"`rm` of a stopped replica": {
		after(`docker rm (-f )?\S+`, `\S+ state in compose ps`, `absent`, `exited.*`),
	},
	"`up` after a program has exited with 0": {
		after(`finish worker, then up`, `worker-1 (state|state in compose ps)`, `running`, `exited.*`),
		after(`finish worker, then up`, `worker (starts|in ps)`, `1`, `0`),
		after(`finish worker, then up`, `worker answers .*`, `true`, `false`),
	},
	"A stopped container with `restart: always`": {
		after(boot+"|"+daemonRestart, `(db|cache)-1 (state|state in compose ps)`, `running.*`, `exited.*`),
		after(boot+"|"+daemonRestart, `(db|cache) (starts|in ps)`, `1`, `0`),
		after(boot+"|"+daemonRestart, `(db|cache) answers .*`, `true`, `false`),
	},
	"A restart of the daemon": {
		after(daemonRestart, `\S+ (starts|stop signals)`, `[1-9]`, `0`),
		after(daemonRestart, `\S+ RestartCount`, `0 .*`, `\d+ \(\+0\)`),
		after(daemonRestart, `(api|worker)-\d (state|state in compose ps)`, `exited.*`, `running.*`),
		after(daemonRestart, `(api|worker) in ps`, `0`, `1`),
		after(daemonRestart, `(api|worker) answers .*`, `false`, `true`),
	},
	"Ports or routes without `restart`, after a reboot": {
		after(boot, `api-\d (state|state in compose ps)`, `exited.*`, `running.*`),
		after(boot, `api (starts|in ps)`, `0`, `[1-9]`),
		after(boot, `api answers .*`, `false`, `true`),
	},
	"`on-failure` after a reboot": {
		after(`reboot|power-cut`, `worker-\d (state|state in compose ps)`, `exited.*`, `running.*`),
		after(`reboot|power-cut`, `worker (starts|in ps)`, `0`, `[1-9]`),
		after(`reboot|power-cut`, `worker answers .*`, `false`, `true`),
		after(`reboot|power-cut`, `worker-\d RestartCount`, `\d \(\+0\)`, `0 .*`),
	},
}
