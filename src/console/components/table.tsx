/** @jsxImportSource #console */
/**
 * Tables with a caption and real header cells. Sorting is part of the URL. On narrow windows each row
 * takes two lines.
 */
import { type Child, classNames, type Html } from "../html";
import { Icon } from "./icon";

export interface Column<Row> {
  readonly head: string;
  /** Content to show in the header cell instead of the text `head`, such as a check box. */
  readonly headContent?: Child;
  /** Whether the column has numbers, which are aligned to the right. */
  readonly numeric?: boolean;
  /** Whether this column's cells are the row headers (`<th scope="row">`). One column must set it. */
  readonly names?: boolean;
  /** On narrow windows, each cell is labelled with its column header. Set this to omit the label. */
  readonly bare?: boolean;
  /** Where the cell goes on narrow windows: 1 is the row's first line, 2 (default) its second line, 3 is hidden. */
  readonly priority?: 1 | 2 | 3;
  /** The value of the sort parameter for this column. Absent when it cannot be sorted. */
  readonly sort?: string;
  readonly cell: (row: Row) => Child;
}

/** The column for the buttons of each row. Only screen readers get its header. */
export function actionsColumn<Row>(cell: Column<Row>["cell"]): Column<Row> {
  return { head: "Actions", headContent: <span class="unseen">Actions</span>, bare: true, cell };
}

interface Sorting {
  readonly by: string;
  readonly descending: boolean;
  /** The URL of the same page with another sort order. */
  readonly href: (by: string, descending: boolean) => string;
}

export function Table<Row>({
  caption,
  columns,
  rows,
  rowId,
  rowHref,
  sorting,
  empty,
  class: more,
}: {
  readonly caption: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly rowId?: (row: Row) => string | undefined;
  /** The row's link. Users select a row with the "j" and "k" keys, and press Enter to open its link. */
  readonly rowHref?: (row: Row) => string | undefined;
  readonly sorting?: Sorting;
  /** Shown when there are no rows. */
  readonly empty?: Child;
  readonly class?: string;
}): Html {
  return (
    <div class={classNames("table-frame", more)} role="region" aria-label={caption} tabindex="0">
      <table>
        <caption class="unseen">{caption}</caption>
        <thead>
          <tr>{columns.map((column) => headOf(column, sorting))}</tr>
        </thead>
        <tbody>
          {rows.length === 0 && empty !== undefined && (
            <tr class="empty-row">
              <td colspan={columns.length}>{empty}</td>
            </tr>
          )}
          {rows.map((row) => (
            <tr id={rowId?.(row)} data-href={rowHref?.(row)}>
              {columns.map((column) => cellOf(column, row))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function headOf<Row>(column: Column<Row>, sorting: Sorting | undefined): Html {
  const { head, headContent, numeric, sort, priority = 2 } = column;
  const sorted = sorting !== undefined && sort === sorting.by;
  const order = !sorted ? undefined : sorting.descending ? "descending" : "ascending";
  return (
    <th
      scope="col"
      class={numeric === true ? "numeric" : undefined}
      data-priority={priority}
      aria-sort={order}
    >
      {headContent ??
        (sorting === undefined || sort === undefined ? (
          head
        ) : (
          <a href={sorting.href(sort, sorted && !sorting.descending)}>
            {head}
            {sorted && <Icon name="chevron-down" {...(sorting.descending ? {} : { class: "up" })} />}
          </a>
        ))}
    </th>
  );
}

function cellOf<Row>({ head, numeric, names, bare, priority = 2, cell }: Column<Row>, row: Row): Html {
  const classes = numeric === true ? "numeric" : undefined;
  return names === true ? (
    <th scope="row" class={classes} data-priority={1}>
      {cell(row)}
    </th>
  ) : (
    <td class={classes} data-priority={priority} data-label={bare === true ? undefined : head}>
      {cell(row)}
    </td>
  );
}
