import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.SchemaCompatibility.SchemaCompatibilityType;

/** For each line "READER tab WRITER", prints Avro's verdict and its text of the reader. */
final class AvroOracle {
  private AvroOracle() {}

  public static void main(String[] args) throws IOException {
    BufferedReader input =
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    StringBuilder output = new StringBuilder();
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      String[] texts = line.split("\t");
      Schema reader = new Schema.Parser().parse(texts[0]);
      Schema writer = new Schema.Parser().parse(texts[1]);
      output.append(canRead(reader, writer)).append('\t').append(reader).append('\n');
    }
    System.out.print(output);
  }

  private static boolean canRead(Schema reader, Schema writer) {
    try {
      return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()
          == SchemaCompatibilityType.COMPATIBLE;
    } catch (RuntimeException error) {
      // This is how it reports a field whose aliases match several fields of the writer.
      if (String.valueOf(error.getMessage()).contains("matches multiple fields")) {
        return false;
      }
      throw error;
    }
  }
}
