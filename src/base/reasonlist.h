/*-------------------------------------------------------------------------
 *
 * base/reasonlist.h
 *	  Every reason why a result is not cached: its code, kind, message and cure.
 *
 * The includer defines MLC_REASON(), so there is no include guard.  The kinds are those of
 * MlcReasonKind.  A message is a sentence whose each %s takes a string.  It may name objects, and
 * must not have the value of a row, a parameter or a setting.
 *
 *-------------------------------------------------------------------------
 */
/* A linter reads this file by itself. */
#ifndef MLC_REASON
#define MLC_REASON(code, kind, message, cure)
#endif

/* Cures that several reasons share. */
#define CURE_ADD_TO_SCOPE "Add it to the scope, or pass its value as a parameter."
#define CURE_CALL_APART \
	"Call the function in a statement of its own, and pass its result as a parameter."
#define CURE_DECLARE_STABLE "Declare the function STABLE."
#define CURE_GRANT "Grant the role the privilege that it lacks."
#define CURE_MATCH_SCOPE "Run the whole load with the values that its key was made for."
#define CURE_MOVE_APART \
	"That part cannot be cached. If the rest is slow, send it as a statement of its own."
#define CURE_NO_RAISE "Remove the RAISE, or whatever else sends the message."
#define CURE_NO_ROW_LOCKS "Leave out FOR UPDATE or FOR SHARE where nothing is written afterwards."
#define CURE_NO_TEMPORARY_OBJECT "Create it in an ordinary schema."
#define CURE_NO_TEMPORARY_TABLE "Use an ordinary table, or pass the rows as a parameter."
#define CURE_NO_WORKERS \
	"Declare the function PARALLEL RESTRICTED, or SET max_parallel_workers_per_gather = " \
	"0."
#define CURE_ONE_SELECT "Send one SELECT at a time."
#define CURE_OWN_NAMESPACE "Give the client the namespace of this database's server."
#define CURE_PASSES "None is needed: this passes."
#define CURE_PASS_VALUE "Pass the value as a parameter."
#define CURE_PLAIN_SELECT "If its result is small, send it as a plain SELECT."
#define CURE_PRELOAD "Add the library to session_preload_libraries."
#define CURE_READ_COMMITTED "Use READ COMMITTED."
#define CURE_READ_DIRECTLY "Read the tables in the statement itself, or through a view."
#define CURE_READ_FIRST "Read before the first write, or after the commit."
#define CURE_RECONNECT \
	"If this lasts, connect anew, and keep one search path and format in a session."
#define CURE_REPEAT "None is needed if it repeats: a result is stored the second time."
#define CURE_ROUND_CLOCK \
	"Use current_date or a rounded now(), or pass a rounded time as a parameter."
#define CURE_SEE_HEALTH "See what mlcache.health() reports."
#define CURE_SEE_PROTOCOL "Compare the client with docs/protocol.md."
#define CURE_USE_PRIMARY "Load it on the primary."
#define CURE_USE_QUERY "Use mlcache.query() in place of mlcache.fetch()."
#define ONLY_IF_REREAD "That helps only if the rows are read more often than they change."

/* A hit would skip something that the load did. */
MLC_REASON(MLC_WHY_WRITES, EFFECT,
		   "It writes.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_WRITES_TABLE, EFFECT,
		   "It writes to \"%s\".", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_WRITES_IN_WITH, EFFECT,
		   "It has a WITH clause that writes.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_FAILED_WRITE, EFFECT,
		   "It catches the error of a statement that may have meant to write.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_LOCKS_ROWS, EFFECT,
		   "It locks rows.", CURE_NO_ROW_LOCKS)
MLC_REASON(MLC_WHY_LOCKS_TABLE_ROWS, EFFECT,
		   "It locks rows of \"%s\".", CURE_NO_ROW_LOCKS)
MLC_REASON(MLC_WHY_LOCKS_OR_NOTIFIES, EFFECT,
		   "It takes an advisory lock, or notifies.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CALLS_EFFECT, EFFECT,
		   "It calls %s(), which a hit would skip.", CURE_CALL_APART)
MLC_REASON(MLC_WHY_USES_SEQUENCE, EFFECT,
		   "It uses a sequence through %s().", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_RAISES, EFFECT,
		   "It raises a message.", CURE_NO_RAISE)
MLC_REASON(MLC_WHY_SENDS_NOTICE, EFFECT,
		   "It raises a notice or a warning.", CURE_NO_RAISE)
MLC_REASON(MLC_WHY_UTILITY, EFFECT,
		   "It runs %s.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_PLPGSQL_STATEMENT, EFFECT,
		   "It runs a statement of PL/pgSQL that is not followed, such as CALL.",
		   CURE_MOVE_APART)
MLC_REASON(MLC_WHY_SETS_SETTING, EFFECT,
		   "It may give a setting of its session another value.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CHANGES_SETTING, EFFECT,
		   "It changes a setting.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CHANGES_FORMATS, EFFECT,
		   "It has changed a setting, or loaded a library that has settings.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CHANGES_CURSORS, EFFECT,
		   "It leaves a cursor open, or closes one that it has not opened.", CURE_MOVE_APART)

/* The result depends on something about its session that the key lacks. */
MLC_REASON(MLC_WHY_SCOPE_LACKS, READER,
		   "%s, and the scope lacks \"%s\".", CURE_ADD_TO_SCOPE)
MLC_REASON(MLC_WHY_SCOPE_DIFFERS, READER,
		   "%s, and the scope has another value for \"%s\".", CURE_MATCH_SCOPE)
MLC_REASON(MLC_WHY_SCOPE_AT_END, READER,
		   "The scope has another value for \"%s\" than the session.", CURE_MATCH_SCOPE)
MLC_REASON(MLC_WHY_SCOPE_CHANGED, READER,
		   "It depends on \"%s\", and changes it.", CURE_MATCH_SCOPE)
MLC_REASON(MLC_WHY_SCOPE_UNSET, READER,
		   "It reads a setting that is not set, and the scope lacks \"%s\".", CURE_ADD_TO_SCOPE)
MLC_REASON(MLC_WHY_SCOPE_SET, READER,
		   "It sets a setting that it depends on, and that its scope lacks.", CURE_ADD_TO_SCOPE)
MLC_REASON(MLC_WHY_KEY_OTHER_SETTING, READER,
		   "It runs with another value for \"%s\" than its key was made for.", CURE_MATCH_SCOPE)
MLC_REASON(MLC_WHY_KEY_OTHER_SESSION, READER,
		   "It runs in another database, or with other built-in settings, than its key was made "
		   "for.",
		   CURE_MATCH_SCOPE)
MLC_REASON(MLC_WHY_KEY_OTHER_DATABASE, READER,
		   "It reads another database than its key was made for.",
		   "Give each database its own cache.")
MLC_REASON(MLC_WHY_UNREPORTED, READER,
		   "It depends on \"%s\", which clients are not told.", CURE_PASS_VALUE)
MLC_REASON(MLC_WHY_ROLE_SETTING, READER,
		   "It reads the setting \"role\", which the current role does not tell.",
		   "Use current_user.")
MLC_REASON(MLC_WHY_UNFORESEEN_NAME, READER,
		   "It reads a setting whose name is known only when it runs, in code that its text does"
		   " not lead to.",
		   CURE_PASS_VALUE)
MLC_REASON(MLC_WHY_READS_SETTING, READER,
		   "It reads a setting of the session.", CURE_USE_QUERY)
MLC_REASON(MLC_WHY_ROW_SECURITY, READER,
		   "It reads a table with row security.", CURE_USE_QUERY)
MLC_REASON(MLC_WHY_UNKNOWN_TABLES, READER,
		   "It reads tables that are known only when it runs.", CURE_USE_QUERY)
MLC_REASON(MLC_WHY_READS_SESSION, READER,
		   "It looks at the session.", CURE_PASS_VALUE)
MLC_REASON(MLC_WHY_READS_PRIVILEGES, READER,
		   "It looks at the rights of a role.", CURE_PASS_VALUE)
MLC_REASON(MLC_WHY_TEMPORARY_TABLE, READER,
		   "It reads a temporary table.", CURE_NO_TEMPORARY_TABLE)
MLC_REASON(MLC_WHY_TEMPORARY_RELATION, READER,
		   "It reads the temporary relation \"%s\".", CURE_NO_TEMPORARY_TABLE)
MLC_REASON(MLC_WHY_TEMPORARY_OBJECT, READER,
		   "It uses a temporary function or type.", CURE_NO_TEMPORARY_OBJECT)
MLC_REASON(MLC_WHY_TEMPORARY_TYPE, READER,
		   "It has a value of the temporary type %s.", CURE_NO_TEMPORARY_OBJECT)
MLC_REASON(MLC_WHY_TEMPORARY_FUNCTION, READER,
		   "It calls the temporary function %s().", CURE_NO_TEMPORARY_OBJECT)
MLC_REASON(MLC_WHY_CHECK_BELOW_SET, READER,
		   "It has a domain whose check reads a setting that a function sets.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_HELD_CURSOR, READER,
		   "It fetches from a held cursor.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_MAY_FETCH_HELD, READER,
		   "It fetches, and the session has a held cursor.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_EARLIER_CURSOR, READER,
		   "It fetches from a statement that was started before the recording.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_PREPARED, READER,
		   "It runs a prepared statement of its session.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_EXECUTE_ARGUMENT, READER,
		   "It runs EXECUTE with an argument that is not a constant.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_OLD_PLAN, READER,
		   "It runs a plan that was made %s.", CURE_RECONNECT)
MLC_REASON(MLC_WHY_OLD_VARIABLES, READER,
		   "It has variables of other types than a new session would give them.", CURE_RECONNECT)
MLC_REASON(MLC_WHY_OLD_ESCAPES, READER,
		   "It has a backslash, and its session has changed standard_conforming_strings.",
		   CURE_RECONNECT)
MLC_REASON(MLC_WHY_PARSED_AS_OTHER, READER,
		   "It runs a statement that was parsed with the rights of another role.", CURE_GRANT)
MLC_REASON(MLC_WHY_CALLS_AS_OTHER, READER,
		   "It makes a call with the rights of another role.", CURE_GRANT)
MLC_REASON(MLC_WHY_NOT_IMMUTABLE, READER,
		   "It calls %s(), which is declared IMMUTABLE but does more than compute from its "
		   "arguments.",
		   CURE_DECLARE_STABLE)
MLC_REASON(MLC_WHY_CHECKED_LITERAL, READER,
		   "It has a literal with a domain whose check is not immutable.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CHECK_UNSEEN, READER,
		   "It has a domain whose check calls %s(), whose plan cannot be seen.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CALLS_IN_WORKERS, READER,
		   "It calls %s() in parallel workers, whose reads are not seen.", CURE_NO_WORKERS)
MLC_REASON(MLC_WHY_CATCHES_ERROR, READER,
		   "It catches an error.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CATCHES_PLANNER_ERROR, READER,
		   "It catches an error of the planner.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CATCHES_IN_C, READER,
		   "It calls a function in C that catches an error.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_PSEUDO_PARAMETER, READER,
		   "It has a parameter of a pseudo-type.", "Give the parameter a named type.")
MLC_REASON(MLC_WHY_PSEUDO_RESULT, READER,
		   "It returns a pseudo-type, such as an anonymous record.",
		   "Return columns, a named row type or JSON.")

/* The result can change without a write that mlcache sees. */
MLC_REASON(MLC_WHY_UNWATCHED, UNFOLLOWED,
		   "Table \"%s\" is not watched.", "Call mlcache.watch() for the table.")
MLC_REASON(MLC_WHY_LEFT_OUT, UNFOLLOWED,
		   "It reads \"%s\", which is left out.",
		   "Call mlcache.cache_results() without that exception. The tables of mlcache itself "
		   "are never cached.")
MLC_REASON(MLC_WHY_CATALOG, UNFOLLOWED,
		   "It reads the catalog \"%s\".", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_READS_SEQUENCE, UNFOLLOWED,
		   "It reads the sequence \"%s\".", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_FOREIGN_TABLE, UNFOLLOWED,
		   "It reads the foreign table \"%s\".", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_UNLOGGED_TABLE, UNFOLLOWED,
		   "It reads the unlogged table \"%s\".",
		   "Make it an ordinary table with ALTER TABLE ... SET LOGGED.")
MLC_REASON(MLC_WHY_ACCESS_METHOD, UNFOLLOWED,
		   "It reads \"%s\", whose writes cannot be followed.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_REROUTED, UNFOLLOWED,
		   "It reads \"%s\", which belongs to Citus or TimescaleDB.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_DETACHING, UNFOLLOWED,
		   "It reads \"%s\", which is being detached.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_FOLDED_READ, UNFOLLOWED,
		   "It reads \"%s\".", CURE_DECLARE_STABLE)
MLC_REASON(MLC_WHY_IMMUTABLE_READS, UNFOLLOWED,
		   "It calls %s(), which is declared IMMUTABLE but reads a table, a setting or the role.",
		   CURE_DECLARE_STABLE)
MLC_REASON(MLC_WHY_IMMUTABLE_VARIES, UNFOLLOWED,
		   "It calls %s(), which is declared IMMUTABLE but may give another result next time.",
		   CURE_DECLARE_STABLE)
MLC_REASON(MLC_WHY_FREE_KEY, UNFOLLOWED,
		   "It reads a free key.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_PENDING_MERGE, UNFOLLOWED,
		   "It reads a row with a merged change that is not in its table yet.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_SYSTEM_COLUMN, UNFOLLOWED,
		   "It reads xmax, cmin or cmax, which change without a commit.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_TABLESAMPLE, UNFOLLOWED,
		   "It reads a sample of a table with TABLESAMPLE.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_SAMPLE, UNFOLLOWED,
		   "It reads a sample of a table.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_NAMING_TYPE, UNFOLLOWED,
		   "It has a value of type %s, whose text changes with the catalogs.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_NAMING_LITERAL, UNFOLLOWED,
		   "It has a literal of a type such as regclass, whose text changes with the catalogs.",
		   CURE_MOVE_APART)
MLC_REASON(MLC_WHY_VOLATILE, UNFOLLOWED,
		   "It calls the volatile function %s().",
		   CURE_MOVE_APART " Passing the value as a parameter helps only if it repeats.")
MLC_REASON(MLC_WHY_READS_STORAGE, UNFOLLOWED,
		   "It calls %s(), which shows how a value is stored.",
		   "Use octet_length(), which depends only on the value.")
MLC_REASON(MLC_WHY_READS_SERVER, UNFOLLOWED,
		   "It calls %s(), which reads catalogs, statistics or the session.", CURE_CALL_APART)
MLC_REASON(MLC_WHY_UNLISTED_FUNCTION, UNFOLLOWED,
		   "It calls %s(), a built-in function that mlcache does not know.", CURE_CALL_APART)
MLC_REASON(MLC_WHY_C_FUNCTION, UNFOLLOWED,
		   "It calls %s(), a function in C whose reads cannot be followed.", CURE_CALL_APART)
MLC_REASON(MLC_WHY_LANGUAGE, UNFOLLOWED,
		   "It calls %s(), whose language cannot be seen into.", CURE_CALL_APART)
MLC_REASON(MLC_WHY_CLOCK, UNFOLLOWED,
		   "It reads the clock through %s%s.", CURE_ROUND_CLOCK)
MLC_REASON(MLC_WHY_CLOCK_FUNCTION, UNFOLLOWED,
		   "It reads the clock through %s().", CURE_ROUND_CLOCK)
MLC_REASON(MLC_WHY_CLOCK_TEXT, UNFOLLOWED,
		   "It reads the clock, and makes a date or time of a text that may be \"now\".",
		   "Convert the text with to_date() or to_timestamp(), and write now() for 'now'.")
MLC_REASON(MLC_WHY_CLOCK_TEXT_NO_TTL, UNFOLLOWED,
		   "It reads the clock through a text that may be \"now\" and become a date or time, "
		   "and has no ttl.", "Give it a ttl.")
MLC_REASON(MLC_WHY_CLOCK_AND_ZONE, UNFOLLOWED,
		   "It reads the clock, and calls a function that sets a time zone or a format.",
		   "Pass a rounded time as a parameter.")
MLC_REASON(MLC_WHY_CLOCK_ERROR, UNFOLLOWED,
		   "It reads the clock in an expression that raises an error.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_ROLLS_BACK, UNFOLLOWED,
		   "It rolls back a subtransaction.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CATCHES_OR_ROLLS_BACK, UNFOLLOWED,
		   "It catches an error, or rolls back to a savepoint.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_CATCHES_PASSING_ERROR, UNFOLLOWED,
		   "It catches the error %s, which need not happen again.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_TOO_MANY_TAGS, UNFOLLOWED,
		   "It has too many tags.", "Read fewer tables in one statement.")

/* The state of the cache, the session or the transaction stands in the way. */
MLC_REASON(MLC_WHY_NEW_SETTING, CIRCUMSTANCE,
		   "It comes with new values of %s.",
		   "Give the setting the same value in all sessions, or read only the part of it that "
		   "decides the result.")
MLC_REASON(MLC_WHY_NEW_LOGIN, CIRCUMSTANCE,
		   "It comes with new values of %s.", "Let the sessions log in as one role.")
MLC_REASON(MLC_WHY_NEW_VALUES, CIRCUMSTANCE,
		   "It comes with new values of %s.",
		   "Each value has its own result, so an id or a search term hits only once it repeats. "
		   "Round it if it stands for a time. Leave it out if it is unique to a request.")
MLC_REASON(MLC_WHY_NEW_TIMES, CIRCUMSTANCE,
		   "It comes with new values of %s.", "Round the time, for example to the minute.")

/* These differ in what a maximum age would do; see MlcAgeEffect. */
MLC_REASON(MLC_WHY_OUTDATED_BY_WRITES, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "Accept older results with SET mlcache.result_max_age.")
MLC_REASON(MLC_WHY_OUTDATED_PAST_AGE, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "Raise the maximum age to more than twice the time between two runs.")
MLC_REASON(MLC_WHY_OUTDATED_IN_SNAPSHOT, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "Use READ COMMITTED with mlcache.result_max_age, which is ignored under "
		   "REPEATABLE READ.")
MLC_REASON(MLC_WHY_OUTDATED_IN_WRITER, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "Read before the first write, with mlcache.result_max_age, which is ignored once a "
		   "transaction has written.")
MLC_REASON(MLC_WHY_OUTDATED_BY_SESSION, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "Read in a session that does not write, with mlcache.result_max_age, which is "
		   "ignored after a session's own writes.")
MLC_REASON(MLC_WHY_OUTDATED_UNDER_POLICY, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "Try SET mlcache.result_max_age. It is ignored if a row security policy depends on "
		   "these writes.")
MLC_REASON(MLC_WHY_OUTDATED_FOR_POLICY, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "There is none. A row security policy may depend on these writes, so a maximum age "
		   "is ignored.")
MLC_REASON(MLC_WHY_OUTDATED_BY_CLOCK, CIRCUMSTANCE,
		   "Its result was outdated by the clock.",
		   "Round the time, as with date_trunc('minute', now()), or accept older results with "
		   "SET mlcache.result_max_age.")
MLC_REASON(MLC_WHY_OUTDATED_BY_EXACT_CLOCK, CIRCUMSTANCE,
		   "Its result was outdated by the clock.",
		   "Round the time, as with date_trunc('minute', now()).")

/* These two take the place of the above where mlcache.result_incremental would help. */
MLC_REASON(MLC_WHY_OUTDATED_MAINTAINABLE, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "SET mlcache.result_incremental = on, which may keep the result cached and exact. "
		   "mlcache.result_max_age is ignored for this reader.")
MLC_REASON(MLC_WHY_OUTDATED_MAINTAINABLE_OR_AGE, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "SET mlcache.result_incremental = on, which may keep the result cached and exact, or "
		   "accept older results with SET mlcache.result_max_age.")
MLC_REASON(MLC_WHY_OUTDATED_ON_STANDBY, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "Set mlcache.standby_rows = on for the primary, and write at most 256 rows or 256 kB "
		   "of a table in one transaction, or SET mlcache.result_max_age.")
MLC_REASON(MLC_WHY_OUTDATED_UNWATCHED, CIRCUMSTANCE,
		   "Its result was outdated by %s.",
		   "If the rows come by COPY or logical replication, call mlcache.watch() on the table. "
		   "Else write fewer rows in one transaction, or SET mlcache.result_max_age.")

/* Under mlcache.result_incremental. */
#define NOT_MAINTAINED(why) "Its result was outdated, and was not maintained: " why "."
MLC_REASON(MLC_WHY_DELTA_AGGREGATE, CIRCUMSTANCE,
		   NOT_MAINTAINED("it has an aggregate or a grouping key of another kind"),
		   "Use count, sum, avg, min and max. Cast floats to numeric before you sum them.")
MLC_REASON(MLC_WHY_DELTA_BUSY, HARMLESS,
		   "Its result was outdated, and another session was bringing it up to date.", CURE_PASSES)
MLC_REASON(MLC_WHY_DELTA_CLOCK, CIRCUMSTANCE,
		   NOT_MAINTAINED("it compares with the running clock"),
		   "Round the time, as with date_trunc('hour', now()).")
MLC_REASON(MLC_WHY_DELTA_COST, CIRCUMSTANCE,
		   NOT_MAINTAINED("that would cost too much beside a run"),
		   "If it has joins, index their columns on both sides, and join fewer tables that change.")
MLC_REASON(MLC_WHY_DELTA_ERROR, CIRCUMSTANCE,
		   NOT_MAINTAINED("its delta or its load failed or was refused"),
		   "If this lasts, look for an expression that fails or sends a notice for some rows.")
MLC_REASON(MLC_WHY_DELTA_EXTREME, CIRCUMSTANCE,
		   NOT_MAINTAINED("a minimum, a maximum, a NaN or an infinity was removed"),
		   "Ask for min and max in a statement of their own.")
MLC_REASON(MLC_WHY_DELTA_FUNCTION, CIRCUMSTANCE,
		   NOT_MAINTAINED("it calls a function that may read tables"),
		   CURE_READ_DIRECTLY)
MLC_REASON(MLC_WHY_DELTA_GAP, CIRCUMSTANCE,
		   NOT_MAINTAINED("some written rows were not logged, or DDL has come"),
		   "Call mlcache.watch() on tables that COPY or logical replication writes to, write in "
		   "smaller transactions, or raise mlcache.l1_size. Values that the query uses must be "
		   "under 2 kB. A standby needs them under 64 bytes, and transactions that write at most "
		   "256 rows of a table.")
MLC_REASON(MLC_WHY_DELTA_GROUPING_SETS, CIRCUMSTANCE,
		   NOT_MAINTAINED("it has grouping sets"),
		   "Send one statement for each level, or join them with UNION ALL.")
MLC_REASON(MLC_WHY_DELTA_INHERITANCE, CIRCUMSTANCE,
		   NOT_MAINTAINED("it reads a table with children by inheritance"),
		   "Use declarative partitions.")
MLC_REASON(MLC_WHY_DELTA_LIST_CHANGED, CIRCUMSTANCE,
		   NOT_MAINTAINED("written rows reach one of its lists or subqueries"),
		   "There is none. A list that may have changed is loaded again.")
MLC_REASON(MLC_WHY_DELTA_MANY_TABLES, CIRCUMSTANCE,
		   NOT_MAINTAINED("more than four of its joined tables were written"),
		   "Join fewer tables that change.")
MLC_REASON(MLC_WHY_DELTA_MEMORY, CIRCUMSTANCE,
		   NOT_MAINTAINED("the written rows, or those that they join, did not fit into memory"),
		   "If this lasts, raise work_mem for the statement.")
MLC_REASON(MLC_WHY_DELTA_ORDER, CIRCUMSTANCE,
		   NOT_MAINTAINED("it relies on an order that no ORDER BY gives"),
		   "Add an ORDER BY to the outermost query, and to each LIMIT, window and aggregate that "
		   "depends on the order.")
MLC_REASON(MLC_WHY_DELTA_OTHER_ROWS, CIRCUMSTANCE,
		   NOT_MAINTAINED("it reads a written table other than by an inner join, or by a LEFT JOIN "
						  "of that table alone below an aggregate"),
		   "Give the table that changes a JOIN or LEFT JOIN of its own, in place of a FULL JOIN, "
		   "a nested join or a subquery.")
MLC_REASON(MLC_WHY_DELTA_PARTITIONS, CIRCUMSTANCE,
		   NOT_MAINTAINED("that would read partitions which a run leaves out"),
		   "Put the condition on the partition key into the query that has the GROUP BY.")
MLC_REASON(MLC_WHY_DELTA_SIZE, CIRCUMSTANCE,
		   NOT_MAINTAINED("it has too many groups or distinct values"),
		   "Raise mlcache.l1_size, or count fewer distinct values in one statement.")
MLC_REASON(MLC_WHY_DELTA_SPELLING, CIRCUMSTANCE,
		   NOT_MAINTAINED("it goes on to use a group's key, which its rows spell in several ways"),
		   "Group by one spelling, as with lower() or round().")
MLC_REASON(MLC_WHY_DELTA_SYSTEM_COLUMN, CIRCUMSTANCE,
		   NOT_MAINTAINED("it reads a system column"),
		   "Leave out ctid, xmin and tableoid.")
MLC_REASON(MLC_WHY_DELTA_TIES, CIRCUMSTANCE,
		   NOT_MAINTAINED("a limit or an offset cuts through a tie, since its ORDER BY lacks %s"),
		   "Add that to the end of the ORDER BY.")
MLC_REASON(MLC_WHY_DELTA_TIME, CIRCUMSTANCE,
		   NOT_MAINTAINED("that would take too long"),
		   "Raise statement_timeout and transaction_timeout, if they are set, to four times the "
		   "time of a run. Otherwise index the columns of its joins, and join fewer tables that "
		   "change.")
MLC_REASON(MLC_WHY_DELTA_UNDETERMINED, CIRCUMSTANCE,
		   NOT_MAINTAINED("a subquery may give other rows at each run"),
		   "Give each LIMIT and window in a subquery an ORDER BY without ties.")
MLC_REASON(MLC_WHY_DELTA_VOLATILE, CIRCUMSTANCE,
		   NOT_MAINTAINED("it calls a VOLATILE function"),
		   CURE_DECLARE_STABLE)

MLC_REASON(MLC_WHY_OUTDATED_BY_DDL, CIRCUMSTANCE,
		   "Its result was outdated by %s.", "Keep DDL, TRUNCATE and GRANT out of regular work.")
MLC_REASON(MLC_WHY_OLD_CATALOGS, CIRCUMSTANCE,
		   "DDL has changed what it uses since its session's last transaction.",
		   "If this lasts, keep DDL, TRUNCATE and GRANT out of regular work.")
MLC_REASON(MLC_WHY_COMMITTING, CIRCUMSTANCE,
		   "A transaction with %s was being committed.",
		   "If this lasts, look for a forgotten transaction in pg_prepared_xacts.")
MLC_REASON(MLC_WHY_EVICTED, CIRCUMSTANCE,
		   "Its result was evicted.", "Raise mlcache.l1_size.")
MLC_REASON(MLC_WHY_BUDGET_TIME, CIRCUMSTANCE,
		   "Following its reads would slow it down too much.",
		   "Call functions once rather than for each row, or read fewer partitions.")
MLC_REASON(MLC_WHY_BUDGET_MEMORY, CIRCUMSTANCE,
		   "Following its reads would take too much memory.",
		   "Read fewer partitions, or compare them with shorter lists of values.")
MLC_REASON(MLC_WHY_LOAD_FAILED, CIRCUMSTANCE,
		   "Its last load failed or was canceled.",
		   "Look for its error in the log. If it timed out, raise statement_timeout by half.")
MLC_REASON(MLC_WHY_TOO_LARGE, CIRCUMSTANCE,
		   "Its result is too large for mlcache.l1_size.",
		   "Select fewer rows or columns, or raise mlcache.l1_size: to 32 times the result, or "
		   "256 times one over 1 MB.")
MLC_REASON(MLC_WHY_TOO_LARGE_FOR_REDIS, CIRCUMSTANCE,
		   "The result is too large for Redis.", "Select fewer rows or columns.")
MLC_REASON(MLC_WHY_NO_ROOM_FOR_TAGS, CIRCUMSTANCE,
		   "There is no room for its tags in mlcache.read_set_size.",
		   "Raise mlcache.read_set_size.")
MLC_REASON(MLC_WHY_OWN_WRITES, CIRCUMSTANCE,
		   "Its transaction has written to what it reads.",
		   CURE_READ_FIRST " " ONLY_IF_REREAD)
MLC_REASON(MLC_WHY_LOAD_AFTER_WRITE, CIRCUMSTANCE,
		   "Its transaction has written.", CURE_READ_FIRST)
MLC_REASON(MLC_WHY_CALL_AFTER_WRITE, CIRCUMSTANCE,
		   "The transaction has written.", CURE_READ_FIRST)
MLC_REASON(MLC_WHY_OLD_SNAPSHOT, CIRCUMSTANCE,
		   "Its transaction's snapshot is older than the last write to what it reads.",
		   "Use READ COMMITTED, or shorter transactions. " ONLY_IF_REREAD)
MLC_REASON(MLC_WHY_LOAD_KEEPS_SNAPSHOT, CIRCUMSTANCE,
		   "Its transaction keeps a snapshot.", CURE_READ_COMMITTED)
MLC_REASON(MLC_WHY_CALL_KEEPS_SNAPSHOT, CIRCUMSTANCE,
		   "The transaction keeps one snapshot.", CURE_READ_COMMITTED)
MLC_REASON(MLC_WHY_SERIALIZABLE, CIRCUMSTANCE,
		   "Its transaction is SERIALIZABLE.", "Use READ COMMITTED or REPEATABLE READ.")
MLC_REASON(MLC_WHY_CURSOR, CIRCUMSTANCE,
		   "It declares a cursor.", CURE_PLAIN_SELECT)
MLC_REASON(MLC_WHY_COPY, CIRCUMSTANCE,
		   "It runs inside COPY.", CURE_PLAIN_SELECT)
MLC_REASON(MLC_WHY_RESULT_CACHE_OFF, CIRCUMSTANCE,
		   "mlcache.result_cache is off.", "SET mlcache.result_cache = on.")
MLC_REASON(MLC_WHY_DISABLED, CIRCUMSTANCE,
		   "Caching is disabled.", "Call mlcache.enable().")
MLC_REASON(MLC_WHY_TEMPORARY_SCHEMA, CIRCUMSTANCE,
		   "Its session has temporary objects, which could change what it reads.",
		   "Send it from a session that has no temporary objects.")
MLC_REASON(MLC_WHY_COORDINATE_SYSTEMS, CIRCUMSTANCE,
		   "Its session may remember coordinate systems from before a write to spatial_ref_sys.",
		   "Connect anew.")
MLC_REASON(MLC_WHY_OTHER_PLUGIN, CIRCUMSTANCE,
		   "Its session has loaded another plugin of PL/pgSQL.", CURE_PRELOAD)
MLC_REASON(MLC_WHY_LOADED_LIBRARY, CIRCUMSTANCE,
		   "It has loaded a library that has settings.", CURE_PRELOAD)
MLC_REASON(MLC_WHY_UNTRUSTED_LIBRARY, CIRCUMSTANCE,
		   "mlcache.trusted_libraries lacks \"%s\", the library of %s().",
		   "If its functions depend only on their arguments, add the library to "
		   "mlcache.trusted_libraries.")
MLC_REASON(MLC_WHY_AUDITED, CIRCUMSTANCE,
		   "Its functions read tables, and an extension such as pgaudit observes that.",
		   CURE_READ_DIRECTLY)
MLC_REASON(MLC_WHY_TABLE_LOCKED, CIRCUMSTANCE,
		   "Another session holds a lock on a table that it reads.",
		   "Look in pg_locks for the session that holds it.")
MLC_REASON(MLC_WHY_HOLDS_LOCK, CIRCUMSTANCE,
		   "The session holds a lock.",
		   "Read before the lock is taken, or after it is released.")
MLC_REASON(MLC_WHY_PARTLY_FETCHED, CIRCUMSTANCE,
		   "Its client has not fetched all its rows in one go.",
		   "Fetch all rows at once, or add a LIMIT.")
MLC_REASON(MLC_WHY_UNKNOWN_NODE, CIRCUMSTANCE,
		   "Its plan has a node whose reads are unknown, such as a custom scan.",
		   CURE_MOVE_APART)
MLC_REASON(MLC_WHY_DUPLICATE_NODE, CIRCUMSTANCE,
		   "Its plan has two nodes with one number.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_NO_SINGLE_PLAN, CIRCUMSTANCE,
		   "It has no single plan.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_NO_SINGLE_QUERY, CIRCUMSTANCE,
		   "It is no single query.", CURE_ONE_SELECT)
MLC_REASON(MLC_WHY_NO_SELECT, CIRCUMSTANCE,
		   "It is not one SELECT.", CURE_ONE_SELECT)
MLC_REASON(MLC_WHY_BESIDE_RECORDING, CIRCUMSTANCE,
		   "It ran beside a recording.", CURE_MOVE_APART)
MLC_REASON(MLC_WHY_BEGUN_IN_READ, CIRCUMSTANCE,
		   "It was begun in a statement that reads a table.", CURE_CALL_APART)
MLC_REASON(MLC_WHY_OUT_OF_MEMORY, CIRCUMSTANCE,
		   "It has run out of memory.", "Give the server more memory.")
MLC_REASON(MLC_WHY_LOAD_ON_STANDBY, CIRCUMSTANCE,
		   "It ran on a standby.", CURE_USE_PRIMARY)
MLC_REASON(MLC_WHY_CALL_ON_STANDBY, CIRCUMSTANCE,
		   "This is a standby.", CURE_USE_PRIMARY)
MLC_REASON(MLC_WHY_NO_RELAY, CIRCUMSTANCE,
		   "No relay follows watched tables.", CURE_SEE_HEALTH)
MLC_REASON(MLC_WHY_WAL_LEVEL, CIRCUMSTANCE,
		   "The relay needs wal_level = logical.",
		   "Set wal_level = logical, and restart the server.")
MLC_REASON(MLC_WHY_NOTHING_WATCHED, CIRCUMSTANCE,
		   "No table is watched or attached.", "Call mlcache.watch() for its tables.")
MLC_REASON(MLC_WHY_NO_MASTER, CIRCUMSTANCE,
		   "No master of the Redis Cluster has the key.", CURE_SEE_HEALTH)
MLC_REASON(MLC_WHY_NOT_ARMED, CIRCUMSTANCE,
		   "Redis is not armed for this database.", CURE_SEE_HEALTH)
MLC_REASON(MLC_WHY_REDIS_LOST, CIRCUMSTANCE,
		   "The connection to Redis was lost.", CURE_SEE_HEALTH)
MLC_REASON(MLC_WHY_BEHIND_MAX_AGE, CIRCUMSTANCE,
		   "The cache is further behind than max_age.", CURE_SEE_HEALTH)
MLC_REASON(MLC_WHY_UNTRUSTED_SERVER, CIRCUMSTANCE,
		   "The owner of the Redis server may not read what the query reads.",
		   "Grant that role what the query needs.")
MLC_REASON(MLC_WHY_OTHER_NAMESPACE, CIRCUMSTANCE,
		   "No Redis server of this database has the key's namespace.", CURE_OWN_NAMESPACE)
MLC_REASON(MLC_WHY_FOREIGN_ENTRY, CIRCUMSTANCE,
		   "It has used an entry that no recording in this namespace has made.",
		   CURE_OWN_NAMESPACE)
MLC_REASON(MLC_WHY_MAY_NOT_RECORD, CIRCUMSTANCE,
		   "The function mlcache.begin_recording() is missing, or permission denied for it.",
		   CURE_GRANT)
MLC_REASON(MLC_WHY_MALFORMED_REQUEST, CIRCUMSTANCE,
		   "Its request for a recording is malformed.", CURE_SEE_PROTOCOL)
MLC_REASON(MLC_WHY_PARSED_EARLIER, CIRCUMSTANCE,
		   "It has not run in the round trip that parsed it.", CURE_SEE_PROTOCOL)
MLC_REASON(MLC_WHY_NOT_RECORDING, CIRCUMSTANCE,
		   "No recording of this key is open. It has ended with its transaction or savepoint, or"
		   " the key was made for another role, name, scope, time zone or format.",
		   CURE_SEE_PROTOCOL)

/* Nothing needs to be done. */
MLC_REASON(MLC_WHY_FIRST_SENT, HARMLESS,
		   "It had not been sent before.", CURE_REPEAT)
MLC_REASON(MLC_WHY_NEW_TEXT, HARMLESS,
		   "It had not been sent with this text for these tables.", CURE_REPEAT)
MLC_REASON(MLC_WHY_NEW_COMBINATION, HARMLESS,
		   "It had not been sent with this combination of values.", CURE_REPEAT)
MLC_REASON(MLC_WHY_NO_TABLE, HARMLESS,
		   "It reads no table.", "None is needed: it is as quick as a hit.")
MLC_REASON(MLC_WHY_CATCHING_UP, HARMLESS,
		   "The cache was catching up with the latest commits.", CURE_PASSES)
MLC_REASON(MLC_WHY_SWITCHING, HARMLESS,
		   "The cache was being switched on or off.", CURE_PASSES)
MLC_REASON(MLC_WHY_CLIENT_GONE, HARMLESS,
		   "Its client has gone.", CURE_PASSES)
MLC_REASON(MLC_WHY_NESTED, HARMLESS,
		   "It is part of another load.", "None is needed: the outer load is cached as a whole.")
MLC_REASON(MLC_WHY_NOT_KEPT, HARMLESS,
		   "It was not to be kept.", "None is needed: the application has asked for that.")
MLC_REASON(MLC_WHY_OVERTAKEN, HARMLESS,
		   "What it read was changed meanwhile.", CURE_PASSES)
MLC_REASON(MLC_WHY_REPLACED, HARMLESS,
		   "A view or function that it uses was replaced while it ran.", CURE_PASSES)
MLC_REASON(MLC_WHY_DROPPED_FUNCTION, HARMLESS,
		   "It calls a function that has just been dropped.", CURE_PASSES)
MLC_REASON(MLC_WHY_OTHER_TIMELINE, HARMLESS,
		   "It has used an entry of another timeline.", CURE_PASSES)
MLC_REASON(MLC_WHY_BARRIER, HARMLESS,
		   "A lock was taken while the relay is behind.", CURE_PASSES)
MLC_REASON(MLC_WHY_NO_LEASE, HARMLESS,
		   "Redis gave no lease: another session has it, or Redis does not serve.", CURE_PASSES)
MLC_REASON(MLC_WHY_NO_TICKET, HARMLESS,
		   "There is no Redis server, and L1 does not take the key now.", CURE_PASSES)
MLC_REASON(MLC_WHY_REDIS_REFUSED, HARMLESS,
		   "Redis refused the fill: the lease had ended, or Redis is full.", CURE_PASSES)
MLC_REASON(MLC_WHY_L1_REFUSED, HARMLESS,
		   "L1 refused the fill: the key was removed meanwhile, or the result is too large.",
		   CURE_PASSES)
MLC_REASON(MLC_WHY_VERIFIED, HARMLESS,
		   "It would have been a hit, and mlcache.result_verify has run it.",
		   "None is needed: that setting asks for it.")
