package object

import (
	"strings"
	"testing"
)

// Users' data is filed under these names. None of them may change.
func TestDefaultHostname(t *testing.T) {
	long := strings.Repeat("x", 55)
	for _, c := range []struct {
		stack   string
		replica Replica
		want    string
	}{
		{"shop", Replica{Service: "shop_mq", Slot: 1}, "shop-mq-1"},
		{"my-shop", Replica{Service: "my-shop_mq", Slot: 12}, "my-shop-mq-12"},
		{"my_shop", Replica{Service: "my_shop_mq", Slot: 12}, "my-shop-mq-817cd6-12"},
		{"shop", Replica{Service: "shop_mq.eu", Slot: 1}, "shop-mq-eu-8e4046-1"},
		{"shop", Replica{Service: "shop_mq_eu", Slot: 1}, "shop-mq-eu-51d554-1"},
		{"shop", Replica{Service: "shop_MQ", Slot: 1}, "shop-mq-b6b704-1"},
		{"shop", Replica{Service: "shop_mq", Global: "0123456789abcdef"}, "shop-mq-0123456789ab"},
		{"shop", Replica{Service: "shop_" + long + "a", Slot: 1}, "shop-" + long + "a-1"},
		{"shop", Replica{Service: "shop_" + long + "ab", Slot: 1}, "shop-" + long[:49] + "-069938-1"},
		{"shop", Replica{Service: "shop_" + long + "ac", Slot: 1}, "shop-" + long[:49] + "-998afc-1"},
	} {
		if got := DefaultHostname(c.stack, c.replica); got != c.want {
			t.Errorf("%s: got %s, want %s", c.replica, got, c.want)
		}
	}
}
