CREATE TABLE `alarms` (
	`alarm` blob PRIMARY KEY NOT NULL,
	`checksum` integer NOT NULL
);
--> statement-breakpoint
CREATE TABLE `leases` (
	`id` blob PRIMARY KEY NOT NULL,
	`granted_ttl_seconds` integer NOT NULL,
	`remaining_ttl_seconds` integer NOT NULL,
	`checksum` integer NOT NULL
);
--> statement-breakpoint
CREATE TABLE `members` (
	`id` blob PRIMARY KEY NOT NULL,
	`removed` integer NOT NULL,
	`member` blob NOT NULL,
	`checksum` integer NOT NULL
);
--> statement-breakpoint
CREATE TABLE `position` (
	`id` integer PRIMARY KEY NOT NULL,
	`applied_index` integer NOT NULL,
	`applied_term` integer NOT NULL,
	`revision` integer NOT NULL,
	`compacted_revision` integer NOT NULL,
	`swept_sequence` integer NOT NULL,
	`swept_revision` integer NOT NULL,
	`next_sequence` integer NOT NULL,
	`row_count` integer NOT NULL,
	`row_sum` integer NOT NULL,
	`row_mix` integer NOT NULL,
	`checksum` integer NOT NULL
);
--> statement-breakpoint
CREATE TABLE `revisions` (
	`sequence` integer PRIMARY KEY NOT NULL,
	`main` integer NOT NULL,
	`sub` integer NOT NULL,
	`checksum` integer NOT NULL,
	`record` blob NOT NULL
);
--> statement-breakpoint
CREATE TABLE `settings` (
	`name` text PRIMARY KEY NOT NULL,
	`value` text NOT NULL,
	`checksum` integer NOT NULL
);
