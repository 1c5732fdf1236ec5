package apps

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/tier"
)

// rabbitMQFile has no hostname, like most files that run RabbitMQ.
const rabbitMQFile = `services:
  mq:
    image: rabbitmq
    restart: always
    environment: [VERSION]
    volumes: ["data:/var/lib/rabbitmq"]
    healthcheck: {test: nc 127.0.0.1 5672 </dev/null, interval: 1s, start_period: 5m}
volumes:
  data:
`

// rabbitMQClient runs a statement on a channel whose broker confirms what is published.
const rabbitMQClient = `import pika
connection = pika.BlockingConnection(pika.ConnectionParameters("mq"))
channel = connection.channel()
channel.confirm_delivery()
%s
connection.close()`

// TestRabbitMQ follows a persistent message. RabbitMQ files it under its host name, and starts empty under any other.
func TestRabbitMQ(t *testing.T) {
	tier.Release(t, "test-apps")
	p := &project{site: newSiteOf(t, 1, "web/rabbitmq"), stack: "shop", dir: t.TempDir()}
	p.write("compose.yaml", rabbitMQFile)
	p.shell(0, "VERSION=1 minictl deploy")

	client := func(statement string) string {
		t.Helper()
		p.write("client.py", fmt.Sprintf(rabbitMQClient, statement))
		return p.shell(0, "minictl run --rm -i --network shop_default rabbitmq python3 - <client.py")
	}
	wantMessage := func(after string) {
		t.Helper()
		// The client does not acknowledge the message, so it returns to the queue.
		if body := client(`print(channel.basic_get("orders")[2].decode())`); body != "roses" {
			t.Fatalf("after %s, the queue has %q", after, body)
		}
	}
	client(`channel.queue_declare("orders", durable=True)`)
	client(`channel.basic_publish("", "orders", "roses", pika.BasicProperties(delivery_mode=2))`)

	h := p.hosts[0]
	h.MustMinictl("daemon", "--halt")
	h.Halt()
	h.Boot()
	h.RestartDaemon()
	p.Eventually(patient, func() error {
		if out, errOut, _ := h.Minictl("ps", "-q", "-f", "health=healthy"); strings.TrimSpace(out) == "" {
			return fmt.Errorf("no container is healthy: %s", errOut)
		}
		return nil
	})
	wantMessage("a reboot")

	p.shell(0, "VERSION=2 minictl deploy")
	wantMessage("an update")

	p.join("host2")
	p.shell(0, "minictl volume move shop_data host2")
	wantMessage("a move")

	p.shell(0, "minictl volume copy shop_data")
	client(`channel.queue_delete("orders")`)
	p.shell(0, "minictl volume restore --force shop_data")
	wantMessage("a restore")
}
