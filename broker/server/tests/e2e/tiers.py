"""A pytest plugin that puts each test into exactly one tier, and groups tests for `--dist loadgroup`.

The lists hold prefixes of `file::test`.
"""

from collections.abc import Callable, Generator
from itertools import chain
from pathlib import Path

import pytest

from broker import differential
from reservations import CLUSTERS_MAX

# Every feature once. These need no program but `skein` and `openssl`.
CORE = (
    "test_access.py::test_out_of_the_box_only_this_machine_may_connect[v5]",
    "test_access.py::test_reasons_as_clients_know_them[v5]",
    "test_access.py::test_new_rules_hold_for_clients_that_are_there[2]",
    "test_access.py::test_bans_hold_for_clients_that_are_there",
    "test_access_denials.py::test_streams_queues_and_groups_lose_nothing_to_a_denied_reader",
    "test_access_filtering.py::test_a_queue_is_filtered_after_a_crash",
    "test_accounts.py::test_the_printed_link_creates_the_first_administrator_once",
    "test_accounts.py::test_api_keys_are_created_limited_and_deleted",
    "test_accounts.py::test_the_dashboard_is_served_without_a_key_beside_the_api",
    "test_accounts_sso.py::test_a_token_has_the_role_of_the_last_login_and_survives_a_restart",
    "test_alarm_webhooks.py::test_each_preset_has_its_format_signature_and_errors",
    "test_api.py::test_clients_are_listed_shown_and_ended",
    "test_api.py::test_messages_are_published",
    "test_api_audit.py::test_logins_messages_and_exports_are_recorded_without_their_contents",
    "test_backends.py::test_names_that_would_be_more_than_names",
    "test_backends.py::test_what_is_known_of_one_client_can_be_forgotten",
    "test_backup.py::test_a_checkpoint_holds_all_state",
    "test_backup.py::test_an_archive_holds_all_state_and_merges_it",
    "test_bridge_dead_letters.py::test_rejected_messages_survive_a_restart_and_are_replayed",
    "test_bridge_http.py::test_a_request_over_tls_has_the_rendered_path_headers_and_body",
    "test_bridge_mqtt.py::test_messages_cross_to_and_from_another_skein[ws]",
    "test_changes.py::test_a_limit_changes_at_once_and_stays",
    "test_changes_preview.py::test_the_check_agrees_with_what_clients_get",
    "test_cluster.py::test_a_node_that_dies_and_comes_back",
    "test_config_apply.py::test_pruning_removes_what_the_file_lacks_but_no_account",
    "test_connect.py::test_every_version_connects_and_pings",
    "test_connect.py::test_connack_states_the_limits",
    "test_demo.py::test_the_demo_opens_no_access_and_leaves_nothing",
    "test_devices.py::test_devices_are_enrolled_on_an_empty_broker_and_bound_to_their_client_ids",
    "test_discards.py::test_the_limit_of_a_queue_raises_the_alarm_and_a_purge_does_not",
    "test_edge.py::test_the_last_birth_is_retained_and_outlasts_a_restart[0]",
    "test_emqx_import.py::test_every_page_of_everything_is_copied",
    "test_emqx_scripts.py::test_nodes_listeners_and_settings_have_emqx_routes",
    "test_exhook.py::test_a_server_is_called_at_every_hook_point",
    "test_fleet_login.py::test_generated_secrets_need_no_slow_hash_and_are_shown_once",
    "test_formats.py::test_protobuf_and_avro_are_translated_into_each_other",
    "test_formats.py::test_sparkplug_aliases_are_resolved_without_a_rule_for_births[True]",
    "test_formats.py::test_jq_reshapes_a_payload_and_a_bad_program_is_refused",
    "test_gateway_authentication.py::test_an_lwm2m_device_outlives_a_refused_registration",
    "test_gateway_coap.py::test_aiocoap_to_and_from_an_mqtt_client",
    "test_gateway_datagrams.py::test_dtls_with_a_pre_shared_key",
    "test_gateway_mqtt_sn.py::test_to_and_from_an_mqtt_client[2]",
    "test_gateway_stomp.py::test_each_version_exchanges_messages_with_mqtt[StompConnection12]",
    "test_io.py::test_io_uring_is_the_default",
    "test_io.py::test_shards_are_pinned_with_epoll",
    "test_io.py::test_probes_need_no_key",
    "test_keepalive.py::test_server_keep_alive_is_the_one_that_counts",
    "test_limits.py::test_maximum_packet_size[v5]",
    "test_limits.py::test_messages_rate_holds_back_and_loses_nothing",
    "test_live_settings.py::test_a_reload_applies_to_new_connections_and_keeps_the_others",
    "test_malformed.py::test_after_connect",
    "test_managed.py::test_users_come_and_go",
    "test_migrate.py::test_an_emqx_configuration_keeps_its_users_and_rules",
    "test_migrate.py::test_a_translation_that_would_not_start_is_printed_and_fails",
    "test_monitoring.py::test_a_statsd_server_is_told_what_has_come[plain]",
    "test_monitoring.py::test_a_collector_is_told_figures_and_log_records",
    "test_observability.py::test_status",
    "test_observability.py::test_metrics_are_well_formed",
    "test_observability.py::test_sys_topics",
    "test_operating.py::test_packets_are_written_down",
    "test_operating.py::test_why_a_client_gets_nothing",
    "test_request.py::test_a_confined_device_replies",
    "test_request_followed.py::test_a_command_is_followed_across_a_crash",
    "test_paho.py::test_publish_and_subscribe[v5-2]",
    "test_persistence.py::test_sessions_and_what_waits_for_them[v5-killed]",
    "test_persistence.py::test_a_qos_2_message_comes_once[killed]",
    "test_plugins.py::test_publish_hooks_change_drop_publish_count_and_log_in_their_order",
    "test_plugins.py::test_events_and_sql_functions_reach_a_plugin",
    "test_process.py::test_graceful_stop[int]",
    "test_process.py::test_config_check",
    "test_process.py::test_environment_overrides_the_file",
    "test_properties.py::test_properties_pass_unchanged",
    "test_properties.py::test_topic_alias_from_the_client",
    "test_published_keys.py::test_keys_are_fetched_and_kept",
    "test_qos.py::test_unacknowledged_are_resent_in_order_with_dup[v5]",
    "test_qos.py::test_qos2_without_duplicates_across_reconnect[v5]",
    "test_queues.py::test_an_offline_session_gets_all_that_was_acknowledged",
    "test_queues.py::test_an_explicit_length_drops_the_oldest_and_raises_the_alarm",
    "test_quic.py::test_all_qualities_of_service_both_ways[three_shards-v5]",
    "test_refusals.py::test_each_failure_has_one_cause",
    "test_retained.py::test_last_value_wins",
    "test_retained.py::test_empty_payload_clears[v5]",
    "test_rule_dead_letters.py::test_the_input_of_a_failed_statement_survives_a_kill_and_is_replayed",
    "test_rule_engine.py::test_a_change_holds_for_the_next_message",
    "test_rule_engine.py::test_a_rule_and_its_acknowledged_outputs_outlast_a_crash[2]",
    "test_rule_engine.py::test_statements_are_tested_on_samples",
    "test_rules.py::test_rules_hold_as_soon_as_they_are_there",
    "test_scram.py::test_a_client_proves_who_it_is_without_its_password[SCRAM-SHA-512]",
    "test_session.py::test_resume_keeps_subscriptions_and_messages[v5]",
    "test_session.py::test_takeover_resends_what_was_in_flight",
    "test_shards.py::test_everybody_reaches_everybody[v5-2]",
    "test_shards.py::test_wills_cross_shards",
    "test_shared.py::test_round_robin_is_even",
    "test_shared.py::test_unacknowledged_go_to_another_member",
    "test_sm.py::test_rfc_8998_and_tlcp_carry_a_message",
    "test_sm.py::test_sm3_digests_are_imported",
    "test_stored_formats.py::test_an_archive_is_restored[single.skein]",
    "test_streams.py::test_every_version_reads_from_every_start",
    "test_streams.py::test_a_persistent_reader_resumes_after_kill_9_with_other_shards[1-5]",
    "test_streams_queues.py::test_messages_wait_for_consumers_and_go_to_one_each[2]",
    "test_subscriptions.py::test_suback_has_a_code_for_each_filter[v5]",
    "test_subscriptions.py::test_subscription_identifier[268435455]",
    "test_tenant_isolation.py::test_messages_of_every_kind_stay_in_their_tenant",
    "test_tenant_usage.py::test_limits_apply_at_once_and_totals_survive_restarts",
    "test_tls.py::test_resumption[-tls1_3]",
    "test_tls.py::test_revoked_certificates",
    "test_tls_defaults.py::test_a_ca_file_turns_tls_on",
    "test_tls_devices.py::test_a_listener_with_one_legacy_suite",
    "test_topics.py::test_exclusive_has_one_holder",
    "test_topics.py::test_auto_subscribe[v5]",
    "test_topics.py::test_rewrite",
    "test_topics.py::test_mount_point",
    "test_transports.py::test_messages_of_any_size_pass_between_transports[two_shards-",
    "test_transports.py::test_client_certificates_are_names",
    "test_transports.py::test_a_proxy_names_its_client[tcp-v2]",
    "test_will.py::test_will_after_a_lost_connection[v5-2]",
    "test_will.py::test_will_properties",
)

# These depend on the speed of the machine throughout. A test that only asserts an upper bound uses `at_most`.
TIMING = (
    "test_access.py::test_who_waits_for_a_password_keeps_nobody_else_waiting",
    "test_listeners.py::test_the_rate_of_connections_is_kept",
    "test_overload.py::test_an_overloaded_shard_refuses_newcomers_until_it_keeps_up",
)

SLOW = (
    "test_bridge_kafka.py::test_a_partition_without",
    "test_containers.py::test_a_rolling_update_with_the_chart_keeps_sessions[2-",
    "test_containers.py::test_a_rolling_update_with_the_chart_keeps_sessions[3-True",
    "test_containers.py::test_scaling_",
    "test_kubernetes.py",
    "test_plugin_examples.py",
    "test_random_use.py::test_further_seeds",
    "test_replication_import.py::test_an_interrupted_upgrade",
    "test_replication_import.py::test_the_copies_return",
    "test_replication_import.py::test_the_directories_of_a_released_cluster_open_whole[defaults]",
    "test_replication_import.py::test_two_recovered_sides",
    "test_rotation.py::test_a_cluster",
    "test_schema.py",
    "test_streams_scale.py",
)

# Long tests whose feature or kind of fault has another test in CI. `mark_repeated_parameters` finds the other variants.
VARIANTS = (
    # In a cluster.
    "test_access_filtering.py::test_filtering_holds_through_another_node_and_a_failover",
    "test_alarm_webhooks.py::test_a_node_without_a_majority_tells_its_webhook_and_its_rules",
    "test_backup.py::test_an_archive_of_a_single_broker_restores_into_a_node",
    "test_cluster.py::test_a_clean_start_elsewhere",
    "test_cluster.py::test_a_client_that_wanders_under_load",
    "test_cluster.py::test_a_node_dies_while_a_client_connects[proxy]",
    "test_cluster.py::test_a_node_that_is_catching_up_misses_no_retained_message",
    "test_cluster.py::test_a_node_that_reaches_no_seed_admits_no_client",
    "test_cluster.py::test_a_node_that_stood_still",
    "test_cluster.py::test_one_connection_for_a_client",
    "test_cluster.py::test_order_of_one_publisher",
    "test_cluster.py::test_where_a_topic_is_wanted",
    "test_cluster_access.py::test_a_node_that_is_set_back_learns_again_what_it_has_told",
    "test_cluster_access.py::test_a_node_that_joins_gets_everything",
    "test_cluster_access.py::test_a_node_that_stood_still_learns_it_with_its_clients",
    "test_cluster_access.py::test_a_user_of_one_node_is_one_of_all",
    "test_cluster_access.py::test_everything_is_there_after_all_nodes_have_ended",
    "test_cluster_access.py::test_rules_of_one_node_hold_on_all",
    "test_cluster_access.py::test_the_last_change_holds_whoever_made_it",
    "test_cluster_demo.py::test_any_node_removes_the_demo_and_has_the_metrics_for_grafana",
    "test_cluster_devices.py::test_devices_are_shown_and_revoked_from_any_node",
    "test_cluster_discovery.py::test_a_node_joins_another_one_that_it_is_told_of",
    "test_cluster_discovery.py::test_a_restarted_node_remembers_one_that_is_down",
    "test_cluster_discovery.py::test_how_long_nodes_take_to_know_of_each_other_is_measured",
    "test_cluster_discovery.py::test_seeds_and_the_weight_follow_a_change",
    "test_cluster_fleet.py::test_a_small_fleet",
    "test_cluster_joining.py::test_an_operator_opens_a_node_whose_source_is_lost",
    "test_cluster_joining.py::test_an_operator_opens_joining_nodes_that_have_a_majority",
    "test_cluster_management.py::test_a_broker_that_joins_another_configuration_keeps_its_values_to_itself",
    "test_cluster_management.py::test_a_change_that_a_node_cannot_apply_is_named_or_undone",
    "test_cluster_management.py::test_a_client_is_found_traced_and_kicked_from_any_node",
    "test_cluster_management.py::test_a_node_can_have_a_value_of_its_own",
    "test_cluster_management.py::test_a_node_that_is_away_is_named_and_catches_up_as_new_ones_do",
    "test_cluster_management.py::test_a_rollback_revives_no_account_unless_asked_to[cluster]",
    "test_cluster_management.py::test_a_rule_and_a_login_hold_on_every_node_when_they_are_answered",
    "test_cluster_management.py::test_commands_about_one_node_follow_the_node_flag",
    "test_cluster_management.py::test_values_from_before_the_shared_configuration_stay_in_force",
    "test_cluster_members.py::test_a_node_that_leaves_goes_on_alone_until_it_is_started_again",
    "test_cluster_members.py::test_a_removal_without_a_majority_fails_and_names_the_remedy",
    "test_cluster_operations.py::test_a_cluster_scales_down_as_the_guide_says",
    "test_cluster_operations.py::test_a_new_node_that_cannot_apply_the_configuration_stays_closed",
    "test_cluster_operations.py::test_a_new_node_that_cannot_bind_a_listener_leads_nothing_until_it_has_its_own_address",
    "test_cluster_operations.py::test_a_node_is_replaced_as_the_guide_says",
    "test_cluster_operations.py::test_a_rolling_restart_needs_no_failover_timeout",
    "test_cluster_operations.py::test_a_rule_that_is_added_while_a_node_starts_reaches_all_nodes",
    "test_cluster_operations.py::test_proxied_clients_are_listed_and_counted_once_and_can_be_kicked",
    "test_cluster_tls.py::test_a_bad_certificate_is_refused_until_it_is_replaced[strange",
    "test_cluster_tls.py::test_a_node_without_certificates_is_told_what_is_missing",
    "test_cluster_tls.py::test_a_running_cluster_is_moved_to_tls",
    "test_containers.py::test_the_nodes_of_the_compose_file_form_a_cluster",
    "test_containers.py::test_waiting_for_an_evacuation_ends_at_the_timeout",
    "test_edge.py::test_in_a_cluster_every_node_has_each_certificate",
    "test_gateway_coap.py::test_across_a_cluster",
    "test_gateway_lwm2m.py::test_across_a_cluster",
    "test_gateway_mqtt_sn.py::test_across_a_cluster",
    "test_gateway_stomp.py::test_messages_cross_a_cluster",
    "test_headroom.py::test_a_cluster_shows_its_fullest_node_and_names_a_dead_one",
    "test_inspection.py::test_inspection_spans_the_cluster_and_admits_a_dead_node",
    "test_offline_sessions.py::test_imports_reach_their_leaders_and_survive_a_lost_node",
    "test_random_use.py::test_one_seed[three_nodes]",
    "test_refusals.py::test_any_node_finds_the_refusals_of_all",
    "test_replication.py::test_a_lost_node_causes_wills_only_for_the_devices_that_stay_away",
    "test_replication_buffers.py::test_a_backlog_outlives_its_node[stopped]",
    "test_replication_buffers.py::test_a_full_share_refuses_on_other_nodes_and_a_deleted_action_leaves_nothing",
    "test_replication_buffers.py::test_a_stopping_node_hands_over_the_disconnect_events_of_its_clients",
    "test_replication_buffers.py::test_an_evacuated_node_stops_sending_what_it_has_read",
    "test_replication_buffers.py::test_dead_letters_outlive_their_node_and_requests_cover_all_nodes",
    "test_replication_buffers.py::test_the_records_of_a_standalone_broker_are_delivered_once_it_is_a_cluster_node",
    "test_replication_import.py::test_a_repaired_or_restored_node_brings_nothing_back_into_a_healthy_cluster",
    "test_replication_import.py::test_a_standalone_broker_becomes_a_node_with_its_data",
    "test_replication_import.py::test_archives_of_all_replicas_restore_a_cluster_or_a_single_broker",
    "test_replication_import.py::test_the_directories_of_a_released_cluster_open_whole[0.1.0]",
    "test_replication_messages.py::test_a_group_gets_qos2_once_although_a_member_and_its_node_are_lost",
    "test_replication_messages.py::test_a_new_leader_runs_the_rules_for_a_repeated_qos2_publish",
    "test_replication_messages.py::test_a_resumed_node_does_not_bring_back_old_retained_values",
    "test_replication_messages.py::test_the_api_answers_a_publish_once_it_is_replicated",
    "test_replication_partition_count.py::test_a_large_founder_gets_more_partitions_and_a_small_cluster_adopts_them",
    "test_replication_partition_count.py::test_a_node_with_more_shards_than_the_cluster_has_partitions_says_so",
    "test_replication_qos2.py::test_the_outbox_reports_dropped_messages_and_publishes_a_retained_will",
    "test_replication_recovery.py::test_a_node_with_another_partition_count_says_so_and_gets_no_replicas",
    "test_replication_recovery.py::test_a_running_node_that_joins_another_brings_its_sessions",
    "test_replication_recovery.py::test_an_empty_node_that_reaches_no_seed_serves_no_empty_sessions",
    "test_replication_recovery.py::test_one_of_two_nodes_waits_for_the_operator_if_the_other_is_unreachable",
    "test_replication_recovery.py::test_the_last_of_three_nodes_serves_its_copies_after_recover",
    "test_replication_recovery.py::test_two_sides_that_both_recovered_keep_what_either_acknowledged",
    "test_replication_recovery.py::test_why_names_a_lost_majority_and_not_the_disk",
    "test_resumption.py::test_in_a_cluster_tickets_resume_on_every_node_and_after_a_restart",
    "test_secrets.py::test_pem_text_is_replicated_and_survives_a_restart",
    "test_slow_devices.py::test_in_a_cluster_a_broadcast_is_not_copied_for_each_proxied_client",
    "test_slow_devices.py::test_in_a_cluster_the_same_holds_for_proxied_clients",
    "test_stored_formats.py::test_the_directories_of_a_killed_cluster_open_under_their_partition_map[0.3.0]",
    "test_stored_formats.py::test_the_directories_of_a_killed_cluster_open_under_their_partition_map[0.4.0]",
    "test_token_roles.py::test_roles_hold_through_every_node",
    "test_workers.py::test_in_a_cluster_connack_waits_for_automatic_subscriptions_and_a_queue_adopts_a_backlog",
    # On one node.
    "test_abuse.py::test_a_large_message_to_many_is_kept_once",
    "test_abuse.py::test_retained_to_one_who_does_not_acknowledge",
    "test_access.py::test_a_client_that_is_not_checked_in_time_is_told_to_come_again",
    "test_aiomqtt.py::test_50_clients_talk_to_each_other",
    "test_bridge_dead_letters.py::test_a_failing_client_holds_up_no_other_and_its_backlog_survives_a_restart",
    "test_bridge_dead_letters.py::test_a_window_full_of_rejected_messages_does_not_stop_the_action",
    "test_bridge_dead_letters.py::test_a_replay_leaves_room_for_new_messages",
    "test_bridge_dead_letters.py::test_a_message_that_keeps_failing_while_others_succeed_is_rejected",
    "test_bridge_http.py::test_a_retried_request_is_one_success",
    "test_bridge_http.py::test_a_connection_is_reused_only_after_a_complete_response",
    "test_bridge_mqtt.py::test_properties_and_columns_cross",
    "test_bridge_mqtt.py::test_a_wrong_password_is_a_status_and_messages_wait_for_the_right_one",
    "test_bridge_mqtt.py::test_a_bridge_offers_its_alpn_protocol_and_lowers_its_qos",
    "test_bridge_redis.py::test_an_action_leaves_a_writable_master_before_the_next_health_check",
    "test_bridge_redis.py::test_min_replicas_holds_messages_until_there_is_a_replica",
    "test_bridge_redis.py::test_readonly_leads_to_a_new_connection",
    "test_databases.py::test_a_server_can_want_to_know_who_asks",
    "test_databases.py::test_a_kept_connection_that_was_closed_costs_nobody_anything",
    "test_databases.py::test_one_of_several_servers_answers_whoever_is_gone",
    "test_databases.py::test_a_slow_hash_from_a_database_is_computed_once_until_it_changes",
    "test_example.py::test_each_example_alone",
    "test_example.py::test_the_examples_of_databases_and_directories_know_their_users",
    "test_fleet_login.py::test_an_old_guess_counts_again_after_a_password_change",
    "test_fleet_login.py::test_a_chain_computes_one_decoy_and_only_for_a_refusal",
    "test_fleet_login.py::test_guesses_are_counted_before_they_wait_for_the_decoy",
    "test_keepalive.py::test_any_packet_counts",
    "test_keepalive.py::test_sockets_are_read_after_a_pause",
    "test_keepalive.py::test_deliveries_do_not_count",
    "test_loadgen_parts.py::test_retained_messages_are_cleared_after_the_subscribers_of_all_parts_have_left",
    "test_loadgen_parts.py::test_a_warning_names_the_part_that_cannot_reach_the_broker",
    "test_loadgen_parts.py::test_the_parts_stay_for_all_runs_of_a_search",
    "test_loadgen_parts.py::test_all_parts_report_a_wrong_start_and_ignore_a_health_check",
    "test_loadgen_parts.py::test_a_part_does_not_wait_forever",
    "test_managed.py::test_many_users_are_taken_over_and_given_back",
    "test_managed.py::test_nobody_waits_for_passwords_that_are_hashed",
    "test_memory_budget.py::test_large_patterns_load_at_startup_and_do_not_block_other_changes",
    "test_memory_budget.py::test_a_reload_of_the_files_is_not_refused_for_lack_of_memory",
    "test_mobile_networks.py::test_a_broadcast_is_not_copied_for_each_device",
    "test_mobile_networks.py::test_a_quic_bridge_is_quiet_and_notices_a_dead_link",
    "test_queues.py::test_returning_sessions_share_the_bodies_that_they_read",
    "test_queues.py::test_the_broker_sheds_the_largest_sessions_and_takes_clients_again",
    "test_queues.py::test_an_idle_broker_takes_clients_again_when_those_that_held_its_memory_have_gone",
    "test_quic.py::test_a_client_moves_in_the_middle_of_a_large_message",
    "test_quic.py::test_a_client_that_does_not_read_holds_back_nobody_else",
    "test_quic_streams.py::test_many_messages_at_once_on_all_streams",
    "test_quic_streams.py::test_a_stream_that_is_not_read_delays_no_other",
    "test_redis_topologies.py::test_a_master_that_is_replaced_while_it_runs_is_left",
    "test_redis_topologies.py::test_a_server_that_is_not_ready_counts_as_down",
    "test_scale.py::test_16_mib_retained_and_resent",
    "test_scale.py::test_100000_retained_to_one_wildcard_subscriber",
    "test_scale.py::test_fan_out_to_200",
    "test_scale.py::test_a_subscriber_that_comes_back_catches_up",
    "test_scale.py::test_connect_and_vanish",
    "test_shards.py::test_order_of_one_publisher",
    "test_slow_devices.py::test_the_slow_devices_of_loadgen_get_their_pings_answered",
    "test_slow_devices.py::test_a_download_is_completed_before_the_disconnect",
    "test_tls_devices.py::test_listed_devices_vouch_only_for_themselves_on_every_transport",
    "test_tls_devices.py::test_the_fragment_length_holds_after_resumption_and_with_pre_shared_keys",
)

# A test does the same with each value of these, so their combinations need not all run in CI.
DIMENSIONS = {"version", "protocol", "qos", "shards", "shard_count", "listeners", "listening", "timed"}

# For `scripts/test area`: prefixes of file names, after `test_`. The first area that matches applies, or else `mqtt`.
# A cluster test is also in the area `cluster`.
AREAS = {
    "access": """
        access accounts backends databases devices fleet_login managed prefilled_forms published_keys
        redis_topologies refusals rotation rules scram secrets security_api tenant token_roles
    """,
    "integration": """
        bridge edge emqx_services exhook formats plugin rule_
    """,
    "management": """
        alarm api changes config containers counters cutover demo emqx everyday example files first_day guide health headroom
        inspection journal live_settings loadgen migrate monitoring observability operating pages process reference
        remote request reverse_proxy service terminal tutorial why
    """,
    "storage": """
        backup commit_interval discards disk offline_sessions persistence queues sleeping_devices store streams
    """,
    "transports": """
        browser gateway input io listeners mobile_networks quic resumption sm tls transports
    """,
    "cluster": "cluster replication",
}

PACKAGES = ("test_guest", "test_installed.py", "test_package", "test_release.py")

# These bind a fixed port, print measurements or run three JVMs.
SERIAL = (
    "test_bridge_kafka.py::test_a_partition_without_enough_replicas",
    "test_bridge_kafka.py::test_the_loss_of_one_of_three_servers",
    "test_process.py::test_runs_without_any_configuration",
    "test_streams_scale.py",
)

# No node fails, stops, joins or leaves, so these get a long failover timeout.
STABLE_CLUSTERS = (
    "test_cutover.py::test_a_cluster_",
    "test_emqx_compatibility.py::test_a_cluster_",
    "test_tenant_keys.py::test_every_operation_",
    "test_token_roles.py::test_roles_hold_through_every_node",
    "test_backends.py::test_all_nodes_forget_what_was_said",
    "test_changes_preview.py::test_a_change_that_ends_access_control_",
    "test_changes_preview.py::test_every_editable_resource_",
    "test_cluster.py::test_everybody_reaches_everybody",
    "test_cluster.py::test_order_of_one_publisher",
    "test_cluster.py::test_where_a_topic_is_wanted",
    "test_cluster.py::test_a_group_spans_nodes",
    "test_cluster.py::test_one_connection_for_a_client",
    "test_cluster.py::test_a_session_resumes_through_every_node",
    "test_cluster.py::test_a_clean_start_elsewhere",
    "test_cluster.py::test_a_client_that_wanders_under_load",
    "test_cluster.py::test_retained_messages_are_on_every_node",
    "test_cluster.py::test_suback_that_all_nodes_stand_by",
    "test_cluster_access.py::test_who_is_banned_on_one_node_is_gone_from_all",
    "test_cluster_access.py::test_no_node_accepts_a_cached_password_after_a_change",
    "test_cluster_access.py::test_a_right_that_is_taken_away_ends_on_every_node",
    "test_cluster_access.py::test_rules_of_one_node_hold_on_all",
    "test_cluster_demo.py",
    "test_cluster_devices.py",
    "test_cluster_discovery.py::test_how_long_nodes_take_to_know_of_each_other_is_measured",
    "test_cluster_management.py::test_commands_about_one_node_follow_the_node_flag",
    "test_cluster_management.py::test_lists_span_the_cluster_by_page_and_by_cursor",
    "test_cluster_management.py::test_a_client_is_found_traced_and_kicked_from_any_node",
    "test_cluster_management.py::test_a_rule_and_a_login_hold_on_every_node_when_they_are_answered",
    "test_cluster_management.py::test_concurrent_changes_on_all_nodes_all_hold",
    "test_cluster_management.py::test_a_node_can_have_a_value_of_its_own",
    "test_cluster_management.py::test_a_cluster_has_a_history_and_rolls_back",
    "test_cluster_management.py::test_a_change_that_a_node_cannot_apply_is_named_or_undone",
    "test_cluster_operations.py::test_proxied_clients_are_listed_and_counted_once_and_can_be_kicked",
    "test_cluster_tls.py::test_nodes_with_certificates_are_one_broker",
    "test_cluster_traffic.py",
    "test_config_apply.py::test_in_a_cluster",
    "test_edge.py::test_in_a_cluster",
    "test_gateway_coap.py::test_across_a_cluster",
    "test_gateway_mqtt_sn.py::test_across_a_cluster",
    "test_gateway_lwm2m.py::test_across_a_cluster",
    "test_gateway_stomp.py::test_messages_cross_a_cluster",
    "test_quic_balancer.py::test_in_a_cluster",
    "test_refusals.py::test_any_node_finds",
    "test_access_denials.py::test_a_denial_is_undone_in_a_cluster",
    "test_access_tables.py::test_in_a_cluster",
    "test_request.py::test_in_a_cluster",
    "test_replication.py::test_a_client_id_has_one_connection_in_the_cluster",
    "test_replication_proxy.py",
    "test_rotation.py::test_a_cluster",
    "test_rule_engine.py::test_a_rule_sees_a_message_once_per_cluster",
    "test_secrets.py::test_a_forwarded_request_is_checked_again",
    "test_slow_devices.py::test_in_a_cluster",
    "test_streams_cluster.py::test_dead_letters_and_refusals_cross_nodes",
    "test_tenant_isolation.py::test_in_a_cluster",
    "test_tutorial.py::test_the_tutorial",
    "test_workers.py::test_in_a_cluster",
    "test_origins.py::test_in_a_cluster",
    "test_tls_defaults.py::test_no_change_ends_mutual_tls_in_a_cluster",
    "test_unavailable.py::test_in_a_cluster",
)

# The other cluster tests. They wait for a failover, or for the balancer, whose pace follows the failover timeout.
CHANGING_CLUSTERS = (
    "test_api_audit.py::test_in_a_cluster",
    "test_request_followed.py::test_in_a_cluster",
    "test_alarm_webhooks.py::test_a_node_without_a_majority",
    "test_access_denials.py::test_another_account_gets_no_session",
    "test_access_filtering.py::test_filtering_holds_through_another_node",
    "test_backup.py::test_an_archive_of_a_single_broker_restores_into_a_node",
    "test_backup_safety.py::test_copies_form_a_cluster",
    "test_bridge_damage.py::test_a_leader_quarantines",
    "test_bridge_mqtt_sessions.py::test_a_cluster",
    "test_cluster.py",
    "test_cluster_",
    "test_containers.py::test_a_rolling_update_with_the_chart_keeps_sessions",
    "test_containers.py::test_scaling_",
    "test_containers.py::test_waiting_for_an_evacuation_ends_at_the_timeout",
    "test_containers.py::test_the_nodes_of_the_compose_file_form_a_cluster",
    "test_disk.py::test_a_node_with_a_failed_fsync",
    "test_disk.py::test_a_node_with_a_failed_read",
    "test_headroom.py::test_a_cluster_shows_its_fullest_node_and_names_a_dead_one",
    "test_inspection.py::test_inspection_spans_the_cluster_and_admits_a_dead_node",
    "test_offline_sessions.py::test_imports_reach_their_leaders_and_survive_a_lost_node",
    "test_memory_budget.py::test_a_node_with_little_memory",
    "test_offline_sessions.py::test_imports_wait_for_their_leaders",
    "test_offline_sessions.py::test_sessions_are_found_during_a_failover",
    "test_offline_sessions.py::test_a_session_without_a_leader",
    "test_request_followed.py::test_commands_are_found_during_a_failover",
    "test_request_followed.py::test_commands_wait_for_the_leaders",
    "test_plugins.py::test_an_install_and_an_upgrade_reach_all_nodes_and_those_that_join_later",
    "test_random_use.py::test_one_seed[three_nodes]",
    "test_random_use.py::test_further_seeds[three_nodes]",
    "test_replication.py",
    "test_replication_",
    "test_resumption.py::test_in_a_cluster",
    "test_rule_dead_letters.py::test_the_dead_letters_of_a_rule_outlive_their_node",
    "test_secrets.py::test_pem_text_is_replicated_and_survives_a_restart",
    "test_secrets.py::test_a_revocation_reaches_nodes_that_cannot_apply_another_change",
    "test_stored_formats.py::test_a_majority_raises_an_old_level",
    "test_stored_changes.py::test_a_cluster",
    "test_stored_formats.py::test_the_directories_of_a_killed_cluster_open_under_their_partition_map",
    "test_streams_cluster.py",
    "test_tenant_usage.py::test_in_a_cluster",
)

# The first tier that matches applies. `extended` has the tests that remain.
TIERS = {"packages": PACKAGES, "timing": TIMING, "slow": SLOW, "core": CORE, "variant": VARIANTS, "extended": ()}
CLUSTERS = STABLE_CLUSTERS + CHANGING_CLUSTERS
FOLDER = Path(__file__).parent
HANG_DEADLINE_S = 60


@pytest.fixture(
    params=[pytest.param(False, id=pytest.HIDDEN_PARAM), pytest.param(True, id="timed", marks=pytest.mark.timing)]
)
def timed(request: pytest.FixtureRequest) -> bool:
    """Runs a test twice: in its own tier, and as `[timed]` in the tier `timing`."""
    # Some of Mosquitto's listed divergences are late timers.
    return request.param or differential()


@pytest.fixture
def at_most(timed: bool) -> Callable[[float], float]:
    """`at_most(seconds)` is that bound in the timed form of a test, and a hang deadline in the other."""
    return lambda seconds: seconds if timed else HANG_DEADLINE_S


def name_of(item: pytest.Item) -> str:
    return f"{item.path.name}::{item.name}"


def function_of(item: pytest.Item) -> str:
    return item.name.partition("[")[0]


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """With `-m core`, saves each worker the import of the files that have no such test."""
    if config.option.markexpr == "core" and collection_path.match("test_*.py"):
        return not any(prefix.startswith(collection_path.name) for prefix in CORE) or None
    return None


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(session: pytest.Session, items: list[pytest.Item]) -> Generator[None]:
    # A file that cannot be imported has its own error.
    if not session.testsfailed:
        check_prefixes(session.config, items)
    for item in items:
        assign_tier(item)
        assign_area(item)
    mark_repeated_parameters(items)
    for item in items:
        if not tier_of(item):
            item.add_marker("extended")
    yield
    assign_groups(items)


def check_prefixes(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Refuses a prefix that matches no test, if the whole folder is collected."""
    if FOLDER.resolve() not in [(config.invocation_params.dir / argument).resolve() for argument in config.args]:
        return
    prefixes = CORE if config.option.markexpr == "core" else sum(TIERS.values(), SERIAL + CLUSTERS)
    names = [name_of(item) for item in items]
    if unmatched := [prefix for prefix in prefixes if not any(name.startswith(prefix) for name in names)]:
        raise pytest.UsageError(f"tiers.py: no test matches {', '.join(unmatched)}")


def tier_of(item: pytest.Item) -> str | None:
    return next(filter(item.get_closest_marker, TIERS), None)


def assign_tier(item: pytest.Item) -> None:
    """A test that has a tier marker of its own keeps it."""
    name = name_of(item)
    listed = [tier for tier, prefixes in TIERS.items() if name.startswith(prefixes)]
    if listed and not tier_of(item):
        item.add_marker(listed[0])
    if name.startswith(SERIAL):
        item.add_marker("serial")
    if name.startswith(CLUSTERS):
        item.add_marker("cluster")
    markers = {marker.name for marker in item.iter_markers()}
    if len(markers & TIERS.keys()) > 1 or {"core", "serial"} <= markers:
        raise pytest.UsageError(f"{name} has conflicting markers: {', '.join(sorted(markers))}")


def assign_area(item: pytest.Item) -> None:
    file = item.path.name.removeprefix("test_")
    item.add_marker(next((area for area, files in AREAS.items() if file.startswith(tuple(files.split()))), "mqtt"))


def mark_repeated_parameters(items: list[pytest.Item]) -> None:
    """CI runs one case of each test, and every case with parameters that are new to its file. The rest are variants.

    The last case of a test is preferred, which has the latest MQTT version and the highest QoS.
    """
    cases: dict[tuple[Path, str], list[pytest.Item]] = {}
    for item in items:
        cases.setdefault((item.path, function_of(item)), []).insert(0, item)
    covered: set[tuple[Path, str]] = set()
    # Cases of the core tier run anyway, so they count first.
    for item in sorted(chain(*cases.values()), key=lambda item: tier_of(item) != "core"):
        if tier_of(item) not in (None, "core") or item.get_closest_marker("serial"):
            continue
        parameters = item.callspec.params if hasattr(item, "callspec") else {}
        traits = [function_of(item)]
        traits += [repr(pair) for pair in parameters.items() if pair[0] in DIMENSIONS]
        traits += [repr([pair for pair in parameters.items() if pair[0] not in DIMENSIONS])]
        new = {(item.path, trait) for trait in traits} - covered
        covered |= new
        if not new and not tier_of(item):
            item.add_marker("variant")


def assign_groups(items: list[pytest.Item]) -> None:
    """Deals the cluster tests to one worker per cluster slot, so that no worker waits for a slot.

    They take longest, so they come first. Tests that share a module-scoped fixture stay on one worker.
    """
    items.sort(key=lambda item: not name_of(item).startswith(CLUSTERS))
    slots: dict[str, int] = {}
    for item in items:
        shares_fixture = any(it[-1].scope == "module" for it in item._fixtureinfo.name2fixturedefs.values())
        if name_of(item).startswith(CLUSTERS):
            slot = slots.setdefault(item.path.name if shares_fixture else item.nodeid, len(slots) % CLUSTERS_MAX)
            item.add_marker(pytest.mark.xdist_group(f"cluster-{slot}"))
        elif shares_fixture:
            item.add_marker(pytest.mark.xdist_group(item.path.stem))
