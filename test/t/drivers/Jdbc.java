// Jdbc.java OPTIONS STATEMENT...: for test/t/323_results_drivers.pl.
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Arrays;

public class Jdbc {
    public static void main(String[] args) throws SQLException {
        String url = "jdbc:postgresql://127.0.0.1:" + System.getenv("PGPORT") + "/postgres?" + args[0];
        try (Connection connection = DriverManager.getConnection(url, System.getenv("PGUSER"), "")) {
            // A fetch size counts only inside a transaction.
            connection.setAutoCommit(false);
            for (String sql : Arrays.copyOfRange(args, 1, args.length)) {
                for (int run = 1; run <= 12; run++) {
                    show(connection, sql.replace("$1", "?"), run % 3, run % 6 == 1);
                    connection.commit();
                }
            }
        }
    }

    // With "nests", another statement runs between two fetches of this one.
    static void show(Connection connection, String sql, int parameter, boolean nests) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(sql)) {
            statement.setInt(1, parameter);
            ResultSet rows = statement.executeQuery();
            while (rows.next()) {
                for (int column = 1; column <= rows.getMetaData().getColumnCount(); column++) {
                    System.out.println(rows.getMetaData().getColumnLabel(column) + Arrays.hashCode(rows.getBytes(column)));
                }
                if (nests && rows.isFirst()) {
                    show(connection, sql, parameter + 1, false);
                }
            }
        }
    }
}
