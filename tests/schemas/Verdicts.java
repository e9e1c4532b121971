import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** For each pair of lines in a file, a reader and a writer: prints whether the reader can read the writer, and the reader's text. */
public class Verdicts {
    public static void main(String[] args) throws Exception {
        List<String> lines = Files.readAllLines(Path.of(args[0]));
        StringBuilder out = new StringBuilder();
        for (int i = 0; i < lines.size(); i += 2) {
            Schema reader = new Schema.Parser().parse(lines.get(i));
            Schema writer = new Schema.Parser().parse(lines.get(i + 1));
            out.append(reads(reader, writer)).append(' ').append(reader).append('\n');
        }
        System.out.print(out);
    }

    static String reads(Schema reader, Schema writer) {
        try {
            var verdict = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType();
            return String.valueOf(verdict == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE);
        } catch (RuntimeException error) {
            if (String.valueOf(error.getMessage()).contains("matches multiple fields")) {
                return "throws";
            }
            throw error;
        }
    }
}
