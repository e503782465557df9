package metrics

import "time"

// Notification counts an attempt to deliver over a channel.
func (m *Set) Notification(channel string, delivered bool) {
	result := "failure"
	if delivered {
		result = "success"
	}
	m.set.GetOrCreateCounter(m.Name("holdfast_notifications_total", channel, result)).Inc()
}

const (
	channelQueued      = "holdfast_notifications_queued"
	channelFailing     = "holdfast_notification_failing"
	channelLastSuccess = "holdfast_notification_last_success_timestamp_seconds"
)

// Channel shows the state of a notification channel. lastSuccess has no series while it is zero.
func (m *Set) Channel(channel string, queued int, failing bool, lastSuccess time.Time) {
	set := func(name string, value float64) {
		m.set.GetOrCreateGauge(m.Name(name, channel), nil).Set(value)
	}
	set(channelQueued, float64(queued))
	if failing {
		set(channelFailing, 1)
	} else {
		set(channelFailing, 0)
	}
	if !lastSuccess.IsZero() {
		set(channelLastSuccess, float64(lastSuccess.Unix()))
	}
}

// ForgetChannel removes the gauges of a channel that is no longer configured.
func (m *Set) ForgetChannel(channel string) {
	for _, name := range []string{channelQueued, channelFailing, channelLastSuccess} {
		m.set.UnregisterMetric(m.Name(name, channel))
	}
}
